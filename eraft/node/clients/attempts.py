"""Single executions of blocking commands: their replies go to the command, which may wait on."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from eraft import limits
from eraft._impl import resp
from eraft.node.clients.cluster.shard_reads import CommandRead
from eraft.node.clients.connection import Connection
from eraft.node.execution.admission import Way, classify
from eraft.node.replica.proposals import NOT_APPLIED
from eraft.node.session.reply_queue import PendingReply
from eraft.node.shards.shard_replica import ShardReplica
from eraft.shardkv.shard_state_machine import NotOwned

OnReply = Callable[[bytes | None], None]
"""Gets the encoded reply, or None if the command has got nothing."""


class Attempt:
    """The waiter for one execution. `on_moved` is called if it certainly had no effect."""

    def __init__(
        self, pending: PendingReply, on_reply: OnReply, on_moved: Callable[[], None]
    ) -> None:
        self.count = 1
        self.deadline_s = 0.0
        self.queue = pending.queue
        self.closed = False
        """Whether it has an outcome, or was withdrawn."""
        self._protocol = pending.protocol
        self._on_reply = on_reply
        self._on_moved = on_moved

    def withdraw(self) -> bool:
        """Take the command back if that is still possible; return whether it certainly was."""
        raise NotImplementedError

    def resolve(self, replies: list[Any], start: int) -> None:
        if self.closed:
            return
        self.closed, reply = True, replies[start]
        try:
            if reply is NOT_APPLIED or type(reply) is NotOwned:
                self._on_moved()
            elif reply is None or reply is resp.NO_ARRAY:
                self._on_reply(None)
            else:
                self._on_reply(resp.encode(replies, start, start + 1, self._protocol))
        except Exception as error:
            self.queue.on_exception(error)

    def fail(self, error: resp.ReplyError) -> None:
        self.resolve([error], 0)


class PopAttempt(Attempt):
    """One execution of a blocking write, in a group that this node leads."""

    routes_itself = True
    """It gets `NotOwned`: another group must not pop before its own waiters."""
    _taken = False
    """Whether it is in a write batch or in the log."""

    def submit(self, shard: ShardReplica, args: list[bytes]) -> None:
        """Add the write to the write batch of its group, or to the expensive writes."""
        self.deadline_s = shard.turn.now_s + shard.turn.answer_s
        estimate = classify(shard, args)
        if estimate.way is Way.EXPENSIVE:
            shard.expensive.add(args, self, self)
        else:
            shard.add(args, self, estimate.reply_bytes)
            self._taken = True

    def on_write_taken(self) -> None:
        self._taken = True

    def withdraw(self) -> bool:
        self.closed = self.closed or not self._taken
        return not self._taken

    def prolong(self, until_s: float) -> None:
        """Wait longer for the outcome: with "outcome unknown" an element may be lost."""
        if self._taken:
            longest_s = self.deadline_s + limits.POP_OUTCOME_S
            self.deadline_s = max(self.deadline_s, min(until_s, longest_s))


class ReadAttempt(CommandRead):
    """One execution of a blocking read. Its reply leaves whole, as messages overtake it."""

    __slots__ = ("_on_moved", "_on_reply", "_pieces")

    def __init__(
        self,
        connection: Connection,
        pending: PendingReply,
        args: list[bytes],
        bucket: int,
        on_reply: OnReply,
        on_moved: Callable[[], None],
    ) -> None:
        super().__init__(connection, pending, args, bucket, after_writes=False)
        self.deadline_s = connection.turn.now_s + connection.turn.answer_s
        self._on_reply = on_reply
        self._on_moved = on_moved
        self._pieces: list[bytes] = []

    def _send_piece(self, piece: bytes) -> None:
        self._pieces.append(piece)

    def answer(self, data: bytes) -> None:
        data = b"".join((*self._pieces, data))
        is_null = data == resp.encode([resp.NO_ARRAY], 0, 1, self.pending.protocol)
        self._on_reply(None if is_null else data)

    def reroute(self) -> None:
        self._on_moved()
