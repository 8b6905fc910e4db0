"""Requests that a leader had admitted, but not executed, when it ceased to lead.

Such requests wait until the next leader is known, and are then redirected there. The node does not
simply answer TRYAGAIN: every client follows a MOVED, but some pass a TRYAGAIN on to the
application.

A patient client (`patience_s`) waits until the outage is over, and must not get an error at its
end. So it is also redirected if the same node leads again, or if another leader has overwritten the
entry with its writes.

`replica_events.py` calls `redirect_if_overwritten` when a leader sees a later term, and
`take_writes` when it is deposed. `WaitingClients` then retries each `Deposed`.

A *waiter* receives the replies to `count` consecutive commands of a batch or an entry. `postponed`
adds the patience of its client to a time.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice
from typing import Any

from eraft._impl import apply, hashing, resp
from eraft.node.clients.script_tickets import ScriptReply
from eraft.node.clients.write_batches import WriteBatches
from eraft.node.replica.proposals import NOT_APPLIED, PROPOSED_S, Waiter
from eraft.node.routing.router import Hold, Moved, Router, Serve
from eraft.node.session.patience import postponed
from eraft.node.session.reply_queue import PendingReply, session_of
from eraft.node.shards.shard_replica import ShardReplica
from eraft.node.turn import Turn
from eraft.shardkv import pubsub, transactions
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import spec_of
from eraft.shardkv.tickets import takes


class Deposed:
    """The pending reply to consecutive commands for a deposed leader, with the bucket of each."""

    def __init__(self, pending: PendingReply, buckets: list[int], turn: Turn) -> None:
        self._pending = pending
        self._buckets = buckets
        # The wait for a leader ends early enough to leave PROPOSED_S for the commit of a write.
        self._late_s = min(turn.now_s + turn.hold_s, pending.deadline_s - PROPOSED_S)

    def retry(self, router: Router, _: WriteBatches, now_s: float) -> bool:
        """Redirect all commands, or refuse all; return False if they have to wait longer."""
        session = session_of(self._pending)
        encrypted = session is not None and session.encrypted
        replies = []
        for bucket in self._buckets:
            decision = router.route(bucket, now_s, write=True, readonly=False, encrypted=encrypted)
            if isinstance(decision, Hold) and now_s < postponed(self._pending, self._late_s):
                return False
            if isinstance(decision, Serve) and session is not None and session.patience_s:
                decision = router.redirect_here(bucket, encrypted)
            if not isinstance(decision, Moved):
                self._pending.fail(NOT_APPLIED)
                return True
            replies.append(decision.reply)
        self._pending.resolve([*replies], 0)
        return True


class _Undecided:
    """The waiter for a patient client's writes in an entry that may be overwritten."""

    def __init__(self, waiter: Waiter, on_overwritten: Callable[[], None], queue: object) -> None:
        self.count = waiter.count
        self.deadline_s = waiter.deadline_s
        self.queue = queue
        self._waiter = waiter
        self._on_overwritten = on_overwritten

    def resolve(self, replies: list[Any], start: int) -> None:
        self._waiter.resolve(replies, start)

    def fail(self, error: resp.ReplyError) -> None:
        if error is NOT_APPLIED:
            self._on_overwritten()
        else:
            self._waiter.fail(error)


def redirect_if_overwritten(shard: ShardReplica, hold: Callable[[Deposed], None]) -> None:
    """Wrap the waiters of patient clients, so that an overwritten entry redirects them.

    A redirect needs the bucket of each command. So this reads the buckets now, while the log still
    has the entries. `hold` is called later, for each request that was overwritten.
    """
    entries = shard.entries

    def guarded(waiter: Waiter, own: list[list[bytes]]) -> Waiter:
        pending = waiter.pending if isinstance(waiter, ScriptReply) else waiter
        session = session_of(waiter)
        if not (isinstance(pending, PendingReply) and session and session.patience_s):
            return waiter
        buckets = [*map(_bucket_of, own)]
        return _Undecided(
            waiter, lambda: hold(Deposed(pending, buckets, shard.turn)), pending.queue
        )

    for proposal in shard.proposals.pending:
        index = proposal.index
        waiters = proposal.waiters
        is_kept = entries.first_index <= index <= entries.last_index
        if is_kept and entries.term(index) == proposal.term and any(map(session_of, waiters)):
            commands = transactions.split(entries.payload(index)[apply.COMMANDS_OFFSET :])
            proposal.waiters = [guarded(it, [*islice(commands, it.count)]) for it in waiters]


def take_writes(shard: ShardReplica) -> list[Deposed]:
    """Take the writes of cluster clients that wait for an entry; refuse the rest of the batch."""
    taken = []
    commands = transactions.split(shard.batch.commands)
    for waiter in shard.batch.take_waiters():
        own = [*islice(commands, waiter.count)]
        if isinstance(waiter, PendingReply):
            taken.append(Deposed(waiter, [*map(_bucket_of, own)], shard.turn))
        else:
            waiter.fail(NOT_APPLIED)
    expensive = shard.expensive.waiting
    for _ in range(len(expensive)):
        args, waiter, client = write = expensive.popleft()
        if isinstance(waiter, PendingReply):
            taken.append(Deposed(waiter, [_bucket_of(args)], shard.turn))
            client.on_write_taken()
        else:
            expensive.append(write)
    return taken


def _bucket_of(args: list[bytes]) -> int:
    """Return the bucket of a command in the log.

    The internal commands have their own rules. A message names a key of its bucket first, and the
    pop of a script (`_TAKE`) has the bucket in the owner of its ticket.
    """
    if args[0] in pubsub.LOGGED:
        return hashing.bucket_of(args[1])
    if args[0] == takes.TAKE:
        return takes.Owner.decode(args[1]).bucket
    return validation.bucket_of_command(spec_of(args), args)
