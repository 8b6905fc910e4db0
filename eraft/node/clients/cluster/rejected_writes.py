"""Writes that their group did not execute, because their buckets move to another group.

When a group applies such a write, its reply is `NotOwned`. `replica_events.py` then makes a
`Rejected`, and `WaitingClients` calls `retry` until each write is resent, redirected or refused.
The writes reach the new group before any later write of their connections. So a client that sets a
key twice finds the second value.

No riding read is among these commands. No read rides once the move of its bucket has begun, and
earlier ones are logged before the bucket is frozen.

A *waiter* receives the replies to consecutive commands of an entry. `postponed` adds the patience
of its client to a time.
"""

from __future__ import annotations

from typing import Any

from eraft import limits
from eraft._impl import resp
from eraft.node.admission.write_path import add_to_batch, classify
from eraft.node.clients.write_batches import WriteBatches
from eraft.node.replica.proposals import PROPOSED_S, Waiter
from eraft.node.routing.router import TRY_AGAIN, Hold, Router, Serve
from eraft.node.session.patience import postponed
from eraft.node.session.reply_queue import session_of
from eraft.node.shards.shard_replica import ShardReplica
from eraft.node.turn import Turn
from eraft.shardkv.shard_state_machine import NotOwned


class Rejected:
    """The replies to a waiter's commands, some of which another group still has to execute."""

    def __init__(self, waiter: Waiter, replies: list[Any], turn: Turn) -> None:
        self._waiter = waiter
        self._replies = replies
        # The wait for a route ends early enough to leave PROPOSED_S for the commit of a write.
        self._late_s = min(turn.now_s + turn.hold_s, waiter.deadline_s - PROPOSED_S)
        self._waiting = {
            index: reply for index, reply in enumerate(replies) if type(reply) is NotOwned
        }
        self._missing = len(self._waiting)
        self.encrypted = _speaks_tls(waiter)

    def retry(self, router: Router, batches: WriteBatches, now_s: float) -> bool:
        """Send the commands to the groups that serve them now; return False while some are held.

        The commands on one bucket keep their order.
        """
        late = now_s >= postponed(self._waiter, self._late_s)
        for index, rejected in list(self._waiting.items()):
            decision = router.route(
                rejected.bucket, now_s, write=True, readonly=False, encrypted=self.encrypted
            )
            if isinstance(decision, Hold) and not late:
                continue
            del self._waiting[index]
            if not isinstance(decision, Serve):
                self.fill(index, decision.reply)
            elif late:
                self.fill(index, TRY_AGAIN)
            else:
                self._add(batches.shard(decision.gid), index, rejected.args)
        return not self._waiting

    def _add(self, shard: ShardReplica, index: int, args: list[bytes]) -> None:
        """Put a command into the write batch of the group that serves its bucket, full or not."""
        if refusal := shard.refusal_of(args):
            self.fill(index, refusal)
        elif shard.batch.size_bytes + len(resp.encode_command(args)) > limits.ENTRY_COMMAND_BYTES:
            self.fill(index, TRY_AGAIN)
        else:
            # An expensive write goes straight into the batch too. If it waited in the queue of
            # expensive writes, later writes would overtake it.
            waiter = _RetriedWrite(self, index, postponed(self._waiter, self._waiter.deadline_s))
            add_to_batch(shard, args, waiter, classify(shard, args))

    def fill(self, index: int, reply: Any) -> None:
        """Take the reply to the command at `index`."""
        # A reply may still come after an error. Only the first of the two counts.
        if type(self._replies[index]) is NotOwned:
            self._replies[index] = reply
            self._missing -= 1
            if not self._missing:
                self._waiter.resolve(self._replies, 0)


def _speaks_tls(waiter: Waiter) -> bool:
    """Return whether the client that waits for the replies speaks TLS."""
    if isinstance(waiter, _RetriedWrite):
        return waiter.encrypted
    session = session_of(waiter)
    return session is not None and session.encrypted


class _RetriedWrite:
    """The waiter for the reply to one command in its new group."""

    __slots__ = ("_index", "_rejected", "count", "deadline_s", "encrypted")

    def __init__(self, rejected: Rejected, index: int, deadline_s: float) -> None:
        self.count = 1
        self.deadline_s = deadline_s
        self.encrypted = rejected.encrypted
        self._rejected = rejected
        self._index = index

    def resolve(self, replies: list[Any], start: int) -> None:
        self._rejected.fill(self._index, replies[start])

    def fail(self, error: resp.ReplyError) -> None:
        self._rejected.fill(self._index, error)
