"""Pieces: the commands in which a collection of any size is backed up, restored and imported.

    ERAFT.FILL key type offset <MORE | LAST | PXAT unix-time-ms | PX ms> element...

A collection may be too large for one command, so `Cutter` cuts it into pieces, and
`commands/copies.py` executes them. Backups store these commands, so their meaning never changes.

`type` is the answer to TYPE, and `elements.py` describes the elements of each type. `offset` is the
number of elements in the earlier pieces. Only the last piece has the key's expiry time, and no
field expires before that piece, so an incomplete collection loses nothing. A piece of a hash in
which any field expires has the type `hash+ttl`, and gives each field a time, 0 for none.
"""

from collections.abc import Iterator
from itertools import chain
from typing import Final, NamedTuple, Self

from eraft import features, limits
from eraft.errors import ProtocolError
from eraft.shardkv.errors import parse_int
from eraft.shardkv.types.elements import FORMS, Element
from eraft.shardkv.types.value_types import HASH, PAGED_STRING, Command, TreeType

FILL: Final = b"ERAFT.FILL"
MORE = b"MORE"
LAST = b"LAST"
AT = b"PXAT"
AFTER = b"PX"
TYPES: Final = {it.name: it for it in FORMS}
_WITH_TIMES: Final = b"hash+ttl"
_END_AT: Final = 4
"""The index of MORE, LAST, PXAT or PX among the arguments."""
_ARGUMENT_BYTES: Final = 16
"""The size of an argument without its data."""


class Piece(NamedTuple):
    """Some elements of a collection."""

    key: bytes
    type: TreeType
    offset: int
    end: bytes
    """MORE if pieces follow. The last piece has AT or AFTER if the key expires, otherwise LAST."""
    time_ms: int
    """0 unless the end is AT or AFTER."""
    words: list[bytes]
    """The arguments of all elements."""
    has_times: bool = False
    """Whether each field of a hash has an expiry time."""

    @classmethod
    def read(cls, args: Command, protocol: int = features.PAGED_STRINGS) -> Self:
        """Return the piece in a command; ProtocolError if it is none in this version."""
        end = args[_END_AT].upper() if len(args) > _END_AT else b""
        start = _END_AT + (2 if end in (AT, AFTER) else 1)
        if end not in (MORE, LAST, AT, AFTER) or len(args) <= start:
            raise ProtocolError("a piece has MORE, LAST, PXAT or PX, and then elements")
        has_times = args[2].lower() == _WITH_TIMES
        offset = parse_int(args[3])
        value_type = HASH if has_times else TYPES.get(args[2].lower())
        # After MORE and LAST there is no time. This then reads that word, and gives 0.
        time_ms = parse_int(args[start - 1]) or 0
        # Hashes with expiring fields and paged strings came with the same protocol version.
        is_newer = has_times or value_type is PAGED_STRING
        if value_type is None or (is_newer and protocol < features.PAGED_STRINGS):
            raise ProtocolError(f"this program does not know the type {args[2][:20]!r}")
        if offset is None or offset < 0 or (end in (AT, AFTER) and time_ms <= 0):
            raise ProtocolError("the offset or the time of a piece is out of range")
        return cls(args[1], value_type, offset, end, time_ms, args[start:], has_times)

    def command(self) -> Command:
        """Return the ERAFT.FILL command for this piece."""
        time = [b"%d" % self.time_ms] if self.time_ms else []
        name = _WITH_TIMES if self.has_times else self.type.name
        return [FILL, self.key, name, b"%d" % self.offset, self.end, *time, *self.words]

    def elements(self) -> Iterator[Element]:
        """Yield the elements; ProtocolError if the last one is not complete."""
        if not self.has_times:
            return FORMS[self.type].split(self.words)
        if len(self.words) % 3:
            raise ProtocolError("the last element is not complete")
        # Each element is a field, its value and its time. Drop the times that are 0.
        triples = zip(*[iter(self.words)] * 3, strict=True)
        return (it[:2] if it[2] == b"0" else it for it in triples)


class Cutter:
    """Cuts the elements of one collection into pieces."""

    def __init__(self, key: bytes, value_type: TreeType) -> None:
        self.key = key
        self.type = value_type
        self.offset = 0
        """The offset of the next piece."""
        self._elements: list[Element] = []
        self._size_bytes = 0

    def add(self, element: Element) -> Piece | None:
        """Add an element; return the piece before it if that has no room left."""
        size_bytes = sum(map(len, element)) + _ARGUMENT_BYTES * len(element)
        is_full = self._elements and self._size_bytes + size_bytes > limits.COPY_CHUNK_BYTES
        piece = self._cut(MORE, 0) if is_full else None
        self._elements.append(element)
        self._size_bytes += size_bytes
        return piece

    def finish(self, time_ms: int, end: bytes = AT) -> Piece:
        """Return the last piece, after at least one element. A time of 0 means no expiry."""
        return self._cut(end if time_ms else LAST, time_ms)

    def _cut(self, end: bytes, time_ms: int) -> Piece:
        has_times = self.type is HASH and any(len(it) > 2 for it in self._elements)
        elements = ((*it, b"0")[:3] for it in self._elements) if has_times else self._elements
        words = list(chain.from_iterable(elements))
        piece = Piece(self.key, self.type, self.offset, end, time_ms, words, has_times)
        self.offset += len(self._elements)
        self._elements = []
        self._size_bytes = 0
        return piece
