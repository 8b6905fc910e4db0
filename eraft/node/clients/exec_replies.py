"""The reply to an EXEC whose transaction has server commands, or an origin.

A group knows nothing of server commands such as INFO, so the logged transaction has placeholders
for them. Once the transaction has taken effect, this node executes these commands in their order,
and puts their replies in the place of the placeholders. No later command of the client runs before
that.

With CLIENT TRACKING NOLOOP, two `_ORIGIN` commands enclose the transaction and name its client.
This file removes their replies. `command_handlers.py` makes an `ExecReply` in either case.

A single write of a NOLOOP client is wrapped in an *implicit* transaction, so that it can have an
origin too. That client has sent no EXEC, and expects the reply to its write alone.
"""

from __future__ import annotations

from collections.abc import Generator
from typing import Any, Final

from eraft import limits
from eraft._impl import resp
from eraft.node.clients import local_commands, tracked_commands
from eraft.node.clients.authorization import authorize
from eraft.node.clients.connection import Connection
from eraft.node.clients.standalone import relayed_commands
from eraft.node.commands.context import Later
from eraft.node.session.reply_queue import PendingReply
from eraft.node.session.transaction import Transaction
from eraft.node.turn import Job
from eraft.shardkv.command_table.specs import CommandSpec
from eraft.shardkv.errors import REPLY_TOO_LARGE, CommandError

# `_split` reads this many lines of a reply in one turn.
SPLIT_LINES = 10_000
_ORIGIN_BYTES: Final = len(b"+OK\r\n")
"""The size of the reply to each of the two `_ORIGIN` commands."""
_BEGIN_CACHING: Final = (b"CLIENT|TRACKING", b"CLIENT|CACHING")
_ITEMS_PER_COUNT: Final = {**dict.fromkeys(b"*~>", 1), ord("%"): 2}
"""How many items an aggregate has per unit of its count, by its first byte. A map has pairs."""


class ExecReply:
    """The `Editor` of the pending reply to EXEC."""

    def __init__(self, connection: Connection, transaction: Transaction) -> None:
        self._connection = connection
        self._transaction = transaction
        self._pieces: list[bytes] = []
        self._pending: PendingReply | None = None
        self._head = b""
        self._replies: list[bytes] = []
        """The encoded reply to each command up to the last server command. One further item has all
        remaining replies together."""
        self._left = list(reversed(transaction.deferred))
        """The server commands that are still to be executed, the next one last."""
        self._left_bytes = limits.REPLY_SIZE_BYTES
        connection.session.finishes_exec = bool(self._left)

    def add_piece(self, piece: bytes) -> None:
        """Called with each piece of a large reply, before `on_reply`."""
        self._pieces.append(piece)

    def on_reply(self, pending: PendingReply, data: bytes) -> None:
        """Take the group's reply, in place of the pending reply.

        Only the first call counts. For example, the result of an entry may still come after the
        client's deadline has brought an error.
        """
        if self._pending is not None:
            return
        data = b"".join([*self._pieces, data])
        self._pending = pending
        self._pieces.clear()
        # The transaction has failed, or a watched key has changed.
        if not data.startswith(b"*") or data.startswith(b"*-"):
            self._finish(data)
            return
        head, _, items = data.partition(b"\r\n")
        count = int(head[1:])
        if self._transaction.origin:
            count = count - 2
            items = items[_ORIGIN_BYTES:-_ORIGIN_BYTES]
        self._head = b"" if self._transaction.is_implicit else b"*%d\r\n" % count
        if self._left:
            last_position, _, _ = self._left[0]
            self._connection.turn.start(Job(_split(items, last_position + 1), self._on_split))
        else:
            self._finish(self._head + items)

    def _on_split(self, replies: list[bytes]) -> None:
        self._replies = replies
        self._connection.service.waiting.resume_later(self)

    def resume(self) -> None:
        """Execute the next server command, or answer the client."""
        connection = self._connection
        turn = self._connection.turn
        if connection.replies.closed:
            return
        if not self._left:
            self._invalidate_reads()
            self._finish(b"".join([self._head, *self._replies]))
        # Scripts have used up their CPU time for this turn, and a server command such as SCRIPT
        # LOAD may need more of it.
        elif turn.scripts_wait:
            connection.service.waiting.for_next_turn(self)
        elif isinstance(value := self._execute(*self._left[-1]), Later):
            value.begin(self._on_executed)
        else:
            self._on_executed(value)

    def close_on_error(self, error: Exception) -> None:
        """Close the connection because of an error in `resume`."""
        self._connection.close_on_error(error)

    def _execute(self, position: int, spec: CommandSpec, args: list[bytes]) -> Any:
        """Return the reply to a server command, or a `Later` if that reply comes by a callback."""
        connection = self._connection
        if spec.name == b"FLUSHALL":  # the transaction has flushed its own database
            if self._replies[position].startswith(b"-"):
                return resp.ReplyError(self._replies[position][1:-2])
            return Later(lambda answer: relayed_commands.flush_others(connection, answer))
        try:
            authorize(connection, spec, args)
            return local_commands.execute(connection, args)
        except CommandError as refusal:
            return refusal.reply

    def _on_executed(self, value: Any) -> None:
        connection = self._connection
        data = resp.encode_one(value, connection.session.protocol)
        work_bytes = limits.REQUEST_WORK_BYTES + len(data) * limits.REQUEST_WORK_PER_BYTE
        connection.service.context.add_work(work_bytes)
        if len(data) > self._left_bytes:
            data = resp.encode_one(REPLY_TOO_LARGE, 2)
        self._left_bytes -= len(data)
        position, _, _ = self._left.pop()
        self._replies[position] = data
        connection.service.waiting.resume_later(self)

    def _invalidate_reads(self) -> None:
        """Invalidate the keys that the transaction has read, if it has also turned caching on.

        The node did not track these reads, so the client must not keep their values.
        """
        connection = self._connection
        transaction = self._transaction
        tracker = connection.session.tracker
        if tracker and any(spec.name in _BEGIN_CACHING for _, spec, _ in transaction.deferred):
            # End the effect of CLIENT CACHING, which applies to only one command or transaction.
            tracked_commands.end_opting(connection, tracker)
            if keys := tracked_commands.keys_read_by(transaction, connection.parser.tag):
                connection.service.tracking.send(connection.session.id, [keys])

    def _finish(self, data: bytes) -> None:
        connection = self._connection
        pending = self._pending
        assert pending is not None, "the group has answered"
        pending.editor = None
        pending.fill(data)
        if self._transaction.deferred:
            connection.session.finishes_exec = False
            if not connection.closed:
                connection.sync_session()
        if connection.session.closing:
            connection.close("the client asked for it")


def _split(data: bytes, count: int) -> Generator[None, None, list[bytes]]:
    """Return the first `count` RESP values in `data`, and then the rest as one item.

    This node has encoded the data, so it needs no validation.
    """
    items = []
    end = 0
    lines = 0
    for _ in range(count):
        start = end
        left = 1
        while left:
            if (lines := lines + 1) % SPLIT_LINES == 0:
                yield
            kind = data[end]
            line_end = data.index(b"\r\n", end)
            number = data[end + 1 : line_end]
            end = line_end + 2
            left = left - 1
            if kind in b"$=" and number != b"-1":
                end += int(number) + 2
            elif kind in _ITEMS_PER_COUNT:
                left += max(int(number), 0) * _ITEMS_PER_COUNT[kind]
        items.append(data[start:end])
    return [*items, data[end:]]
