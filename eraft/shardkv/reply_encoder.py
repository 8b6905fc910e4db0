"""Encoding of the reply to a long read, piece by piece while it is read.

As Python objects, a million elements would take several times their size, and to encode or even to
free them at once would stop the event loop. A long read is one that takes several turns. The node
gives it a `ReplyEncoder`, and sends the resulting `Encoded` to the client in slices.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Generator, Iterable
from itertools import chain
from typing import Any, Final

from eraft import limits
from eraft._impl import resp
from eraft.shardkv.errors import CommandError, limit_error

NO_ROOM: Final = limit_error(
    b"the reply does not fit into the memory for clients (client_memory_bytes): read it in parts"
)

_CONTAINERS: Final = (list, tuple, dict)
_ITEM_BYTES: Final = 16
"""The size that is counted for each item on top of its own bytes."""
_FEW_ITEMS: Final = 64
"""A nested container with more items than this is always encoded piece by piece."""


class Encoded:
    """A reply as its client gets it, in pieces."""

    __slots__ = ("pieces", "size_bytes")

    def __init__(self) -> None:
        self.pieces: deque[bytes | memoryview] = deque()
        self.size_bytes = 0

    def add(self, piece: bytes) -> None:
        """Append a piece."""
        self.pieces.append(piece)
        self.size_bytes += len(piece)

    def take(self) -> bytes:
        """Remove and return the next limits.REPLY_SLICE_BYTES, or the rest."""
        pieces = self.pieces
        taken = []
        left_bytes = limits.REPLY_SLICE_BYTES
        while pieces and left_bytes:
            piece = memoryview(pieces.popleft())
            if len(piece) > left_bytes:
                pieces.appendleft(piece[left_bytes:])
            taken.append(piece[:left_bytes])
            left_bytes -= len(taken[-1])
        self.size_bytes -= limits.REPLY_SLICE_BYTES - left_bytes
        return b"".join(taken)


class ReplyEncoder:
    """The encoder for one read. `protocol` is the client's version of RESP, 2 or 3.

    After each piece, it calls `reserve` with the size of the reply so far. That function returns
    whether the memory for clients has room for it.
    """

    def __init__(self, protocol: int, reserve: Callable[[int], bool]) -> None:
        self.protocol = protocol
        self.size_bytes = 0
        self._reserve = reserve

    def piece(self, items: list[Any]) -> bytes:
        """Return some items, encoded; CommandError if there is no room for them."""
        piece = resp.encode(items, 0, len(items), self.protocol)
        self.size_bytes += len(piece)
        if not self._reserve(self.size_bytes):
            raise CommandError(NO_ROOM)
        return piece

    def encode(self, kind: type, items: Iterable[Any]) -> Generator[None, None, Encoded]:
        """Encode a container of this kind, with a pause behind each piece; raises as `piece`."""
        before_bytes = self.size_bytes
        container = Container(self, kind)
        try:
            yield from container.extend(items)
            return container.end()
        except CommandError:  # the other commands of a transaction go on
            self.size_bytes = before_bytes
            raise

    def finish(self, reply: Any) -> Generator[None, None, Any]:
        """Encode a whole reply piece by piece, unless it is encoded already or no container."""
        if not isinstance(reply, _CONTAINERS):
            return reply
        items = reply.items() if isinstance(reply, dict) else reply
        return (yield from self.encode(type(reply), items))


class Container:
    """A list, set or map whose items are encoded as they come. `end` puts the header in front."""

    def __init__(self, encoder: ReplyEncoder, kind: type = list) -> None:
        is_resp3 = encoder.protocol == 3
        self._encoder = encoder
        self._is_flat = kind is dict or kind is (resp.NamedPairs if is_resp3 else resp.Pairs)
        """Whether the items are pairs whose halves are sent one after the other. That is so for a
        map, for `NamedPairs` in RESP3 (a map), and for `Pairs` in RESP2 (a flat array)."""
        self._mark = b"*"
        if is_resp3 and (self._is_flat or kind is resp.Set):
            self._mark = b"%" if self._is_flat else b"~"
        self._encoded = Encoded()
        self._count = 0
        self._items: list[Any] = []
        """The items of the next piece."""
        self._items_bytes = 0

    def extend(self, items: Iterable[Any]) -> Generator[None, None, None]:
        """Add items, with a pause behind each piece; raises as `ReplyEncoder.piece`."""
        for item in chain.from_iterable(items) if self._is_flat else items:
            self._count += 1
            size_bytes = _ITEM_BYTES + len(item) if type(item) is bytes else _size_of(item)
            # A large nested container gets pieces of its own, behind those of the items so far.
            if size_bytes >= limits.ENCODED_AT_ONCE_BYTES and not isinstance(item, bytes):
                self._flush()
                inner = yield from self._encoder.finish(item)
                self._encoded.pieces += inner.pieces
                self._encoded.size_bytes += inner.size_bytes
                continue
            self._items.append(item)
            self._items_bytes += size_bytes
            if self._items_bytes >= limits.ENCODED_AT_ONCE_BYTES:
                self._flush()
                yield

    def _flush(self) -> None:
        if self._items:
            self._encoded.add(self._encoder.piece(self._items))
            self._items = []
            self._items_bytes = 0

    def end(self) -> Encoded:
        """Return the encoded container; raises as `ReplyEncoder.piece`."""
        self._flush()
        count = self._count // 2 if self._mark == b"%" else self._count
        header = b"%b%d\r\n" % (self._mark, count)
        self._encoded.pieces.appendleft(header)
        self._encoded.size_bytes += len(header)
        return self._encoded


def _size_of(item: Any) -> int:
    """Estimate an item's size. One that needs pieces of its own counts as a whole piece."""
    if isinstance(item, bytes):
        return _ITEM_BYTES + len(item)
    if not isinstance(item, _CONTAINERS):
        return limits.ENCODED_AT_ONCE_BYTES if type(item) is Encoded else _ITEM_BYTES
    if len(item) > _FEW_ITEMS:
        return limits.ENCODED_AT_ONCE_BYTES
    return _ITEM_BYTES + sum(map(_size_of, item.items() if isinstance(item, dict) else item))
