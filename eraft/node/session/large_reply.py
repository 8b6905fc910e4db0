"""The reply to a long read, which counts as memory of clients from its first piece on.

Such a reply can be too large to encode or to send in one turn. So it is made in pieces, and leaves
in pieces. `execution/reading.py` fills it from a local read, and `RelayQueue` from the frames of
the leader.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from typing import Any, TypeAlias

from eraft import limits
from eraft.node.session.reply_queue import ReplyQueue, do_nothing
from eraft.node.turn import Job, Turn
from eraft.shardkv.errors import CommandError
from eraft.shardkv.reply_encoder import Encoded, ReplyEncoder

OnBytes: TypeAlias = Callable[[bytes], None]
Read: TypeAlias = Callable[[ReplyEncoder], Generator[Any, None, Any]]
"""Begins a long read, which may encode parts of its reply by itself."""


class LargeReply:
    """The pieces of one reply, as the memory of `holder`. It ends with `send` or `close`."""

    def __init__(self, holder: ReplyQueue) -> None:
        self._holder = holder
        self._encoded = Encoded()
        self._counted_bytes = 0

    @property
    def size_bytes(self) -> int:
        """The size of the pieces that are not taken yet."""
        return self._encoded.size_bytes

    def read(self, begin: Read, protocol: int) -> Generator[Any, None, Any]:
        """Run a long read, and encode its reply.

        Return this object if it holds the encoded reply. Otherwise return the reply itself, which
        is a single item such as an error.
        """
        encoder = ReplyEncoder(protocol, self._reserve)
        try:
            reply = yield from encoder.finish((yield from begin(encoder)))
        except CommandError as refusal:
            reply = refusal.reply
        if type(reply) is not Encoded:
            return reply
        self._encoded = reply
        self._count(reply.size_bytes)
        return self

    def _reserve(self, size_bytes: int) -> bool:
        """Return whether the reply may grow to this size. If so, count that memory."""
        more_bytes = size_bytes - self._counted_bytes
        fits = size_bytes <= limits.REPLY_SIZE_BYTES or self._holder.has_room(more_bytes)
        if fits:
            self._count(size_bytes)
        return fits

    def _count(self, size_bytes: int) -> None:
        self._holder.count_coming(size_bytes - self._counted_bytes)
        self._counted_bytes = size_bytes

    def add(self, piece: bytes) -> None:
        """Append a piece that another node has encoded."""
        self._encoded.add(piece)
        self._count(self.size_bytes)

    def take(self) -> bytes:
        """Remove and return the next piece."""
        piece = self._encoded.take()
        self._count(self.size_bytes)
        return piece

    def send(self, turn: Turn, on_piece: OnBytes, on_end: OnBytes) -> None:
        """Pass the reply on: one piece to `on_piece` in each turn, and then b"" to `on_end`.

        A reply that fits into one piece goes to `on_end` at once instead.
        """
        if self.size_bytes <= limits.REPLY_SLICE_BYTES:
            on_end(self.take())
        else:
            slices = self._slices(on_piece, on_end)
            turn.start(Job(slices, do_nothing, lambda: self._holder.closed))

    def _slices(self, on_piece: OnBytes, on_end: OnBytes) -> Generator[None, None, None]:
        try:
            senders = self._holder.senders
            senders.append(self)
            while self.size_bytes:
                if senders[0] is self:  # pieces behind those of another reply would pile up
                    on_piece(self.take())
                yield
            senders.remove(self)
            on_end(b"")
        except Exception as error:
            self._holder.close_on_error(error)

    def close(self) -> None:
        """Drop the pieces that are left."""
        self._encoded = Encoded()
        self._count(0)
