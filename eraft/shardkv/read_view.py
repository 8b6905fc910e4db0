"""Execution of reads that are not in the log, with a count of their hits and misses.

`ShardStateMachine.read` and `read_in_slices` make one `ReadView` for each read.

A read that is too much for one turn raises `TurnOver`, and is executed again in a fiber. It is then
a *long read*.
"""

from collections.abc import Sequence
from typing import Any

from eraft._shared import pending_replies
from eraft.shardkv import transactions
from eraft.shardkv.errors import REPLY_TOO_LARGE
from eraft.shardkv.handlers import READS
from eraft.shardkv.types.keyspace import Found, Head, TurnOver, View
from eraft.storage.replica_rows import ReplicaRows


class ReadView(View):
    """A view for one read. It counts the keys that it finds and those that it misses."""

    __slots__ = ("hits", "misses")

    def __init__(self, rows: ReplicaRows, clock_ms: int, now_ms: int, work_bytes: float) -> None:
        super().__init__(rows, clock_ms, now_ms, work_bytes)
        self.hits = self.misses = 0

    def answer(self, args: list[bytes], epoch: int, counts: pending_replies.Counts) -> Any:
        """Return the reply to a read or a read-only transaction, and add to `counts`.

        `epoch` is the present epoch of the bucket, which a transaction compares with that of its
        WATCH.
        """
        if args[0] == transactions.READ:
            reply = transactions.read(self, args, epoch)
            is_cut = type(reply) is list and any(it is REPLY_TOO_LARGE for it in reply)
        else:
            reply = READS[args[0]](self, args)
            is_cut = False
        # Outside a fiber, the limit on replies is lower. So let the caller retry as a long read.
        if (is_cut or reply is REPLY_TOO_LARGE) and self._yield_turn is None:
            raise TurnOver("a long read may have a larger reply")
        counts.hits += self.hits
        counts.misses += self.misses
        return reply

    def _count(self, missing: int, of: int = 1) -> None:
        self.misses += missing
        self.hits += of - missing

    def find(self, row_key: bytes) -> Found:
        found = super().find(row_key)
        self._count(1 if found is None else 0)
        return found

    def head(self, row_key: bytes) -> Head:
        head = super().head(row_key)
        self._count(1 if head is None else 0)
        return head

    def values(self, row_keys: Sequence[bytes]) -> list[bytes | None]:
        values = super().values(row_keys)
        self._count(values.count(None), len(values))
        return values
