"""Requests that a leader had admitted, but not executed, when it ceased to lead.

They wait until the next leader is known, and are redirected to it. Every client follows a MOVED,
but some pass a TRYAGAIN on to the application.
"""

from __future__ import annotations

from itertools import islice

from eraft._impl import hashing, pending_replies
from eraft.node.clients.write_batches import WriteBatches
from eraft.node.replica.proposals import NOT_APPLIED, PROPOSED_S
from eraft.node.routing.router import Hold, Moved, Router
from eraft.node.session.reply_queue import session_of
from eraft.node.shards.shard_replica import ShardReplica
from eraft.node.turn import Turn
from eraft.shardkv import pubsub, transactions
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import spec_of


class Deposed:
    """The pending reply to a run of such commands, with the bucket of each."""

    def __init__(
        self, pending: pending_replies.PendingReply, buckets: list[int], turn: Turn
    ) -> None:
        self._pending = pending
        self._buckets = buckets
        self._late_s = min(turn.now_s + turn.hold_s, pending.deadline_s - PROPOSED_S)

    def retry(self, router: Router, _: WriteBatches, now_s: float) -> bool:
        """Redirect the commands, or else refuse all; return False while they are held."""
        session = session_of(self._pending)
        encrypted = session is not None and session.encrypted
        replies = []
        for bucket in self._buckets:
            decision = router.route(bucket, now_s, write=True, readonly=False, encrypted=encrypted)
            if isinstance(decision, Hold) and now_s < self._late_s:
                return False
            if not isinstance(decision, Moved):
                self._pending.fail(NOT_APPLIED)
                return True
            replies.append(decision.reply)
        self._pending.resolve([*replies], 0)
        return True


def take_writes(shard: ShardReplica) -> list[Deposed]:
    """Take the writes of cluster clients that wait for an entry; refuse the rest of the batch."""
    taken = []
    commands = transactions.split(shard.batch.commands)
    for waiter in shard.batch.take_waiters():
        own = [*islice(commands, waiter.count)]
        if isinstance(waiter, pending_replies.PendingReply):
            taken.append(Deposed(waiter, [*map(_bucket_of, own)], shard.turn))
        else:
            waiter.fail(NOT_APPLIED)
    expensive = shard.expensive.waiting
    for _ in range(len(expensive)):
        args, waiter, client = write = expensive.popleft()
        if isinstance(waiter, pending_replies.PendingReply):
            taken.append(Deposed(waiter, [_bucket_of(args)], shard.turn))
            client.on_write_taken()
        else:
            expensive.append(write)
    return taken


def _bucket_of(args: list[bytes]) -> int:
    if args[0] in pubsub.LOGGED:
        return hashing.bucket_of(args[1])
    return validation.bucket_of_command(spec_of(args), args)
