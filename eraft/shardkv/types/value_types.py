"""The types of values, and the further fields of rows.

The first byte of a row is its flags. They name the type of its value, and announce its *further
fields*: optional numbers between the header and the value (see `eraft._pure.kv.row_codec`). These
are not the fields of a hash. As a row describes itself, it is stored, moved, copied and backed up
as it is, whatever its type.

Code that has to tell types apart asks the objects here. So a new type is one more `ValueType` in
`TYPES`, and a new field is one more `Field` in `FIELDS`.

The *head* of a row is a pair: the row, perhaps without its large value, and the row's whole size. A
value in a tree is *long* if it is too large for a leaf, and has a row of its own.
"""

import struct
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final, NamedTuple, TypeAlias

from eraft import limits
from eraft._impl import resp, tree
from eraft._impl import row_codec as codec
from eraft.errors import InvariantViolation, ProtocolError
from eraft.shardkv.errors import INT64_MAX, parse_int
from eraft.shardkv.types import string_pieces
from eraft.storage import rows as layout
from eraft.storage.cache import Head

Command: TypeAlias = list[bytes]

WRONG_TYPE: Final = resp.ReplyError(
    b"WRONGTYPE Operation against a key holding the wrong kind of value"
)
"""The answer to a command for one type on a key of another one."""
HASHED_BYTES: Final = 5
"""The size of the section letter and the checksum, which precede a field in its item's name."""
_TYPE_BITS = 7
_EMBEDDED_BYTES = 44
"""Redis keeps the bytes of a longer string apart from its header."""


class ValueType:
    """A type of values. By default its rows have the whole value."""

    number: int
    """From 0 to 7, in the lower bits of the flags. 7 is kept for types whose number is the first
    byte of their value."""
    name: bytes
    """The answer to TYPE."""

    def is_readable(self, value: bytes, paged: bool) -> bool:
        """Whether a row can have this value. `paged` is its flag that it refers to other rows."""
        return not paged

    def commands(self, key: bytes, value: bytes) -> list[Command]:
        """Return the commands that make the value of a new key in any Redis."""
        raise NotImplementedError

    def memory_bytes(self, row_key: bytes, row_bytes: int) -> int:
        """Return the answer to MEMORY USAGE for a key with a row of this size."""
        return len(row_key) + row_bytes

    def encoding(self, value: bytes, size_bytes: int) -> bytes:
        """Return the answer to OBJECT ENCODING; `value` may be empty if it is a large one."""
        return b"raw"


class String(ValueType):
    """The value as clients sent it."""

    number = 0
    name = b"string"

    def commands(self, key: bytes, value: bytes) -> list[Command]:
        return [[b"SET", key, value]]

    def encoding(self, value: bytes, size_bytes: int) -> bytes:
        if size_bytes > _EMBEDDED_BYTES:
            return b"raw"
        return b"embstr" if parse_int(value) is None else b"int"


@dataclass(frozen=True)
class TreeType(ValueType):
    """A collection, whose row has the root of a tree: see `collection.py`."""

    number: int
    name: bytes
    encodings: tuple[bytes, bytes]
    """How Redis keeps a small one, and a large one."""
    unordered: bool = False
    """Whether a root that is a leaf keeps its items in the order of their insertion."""
    state_bytes: int = 0
    """The size of the *state*, which a root keeps beside its items, such as a stream's last id."""

    def is_readable(self, value: bytes, paged: bool) -> bool:
        try:
            largest_bytes, state, page = tree.decode_root(value)
        except struct.error:
            return False
        tree.check_page(page, ordered=not self.unordered)
        height, items = tree.decode_page(page)
        refers = bool(height) or any(item.is_long for item in items)
        # A root that is a leaf with a long value must record the size of the largest one.
        has_size = largest_bytes or height or not refers
        is_paged = refers or self is PAGED_STRING
        return bool(has_size) and is_paged == paged and len(state) == self.state_bytes

    def encoding(self, value: bytes, size_bytes: int) -> bytes:
        _, _, page = tree.decode_root(value)
        height, items = tree.decode_page(page)
        is_large = bool(height) or any(item.is_long for item in items)
        if self is SET:  # Redis 7.0 has no other small sets than those of integers
            is_large |= any(parse_int(item.name[HASHED_BYTES:]) is None for item in items)
        small, large = self.encodings
        return large if is_large else small


class Field:
    """A further field of a key: a number of 64 bits."""

    flag: int
    """The bit of the flags that announces it: 16, 32, 64 or 128."""

    def commands(self, key: bytes, number: int) -> list[Command]:
        """Return the commands that tell the field of an existing key to any Redis."""
        raise NotImplementedError


class FieldExpiry(Field):
    """The earliest expiry time of a hash's fields. It is NOT_YET_MS while the hash is restored."""

    flag = 16


FIELD_EXPIRY: Final = FieldExpiry()
NOT_YET_MS: Final = INT64_MAX
STRING: Final = String()
HASH: Final = TreeType(1, b"hash", (b"listpack", b"hashtable"), unordered=True)
LIST: Final = TreeType(2, b"list", (b"quicklist", b"quicklist"))
SET: Final = TreeType(3, b"set", (b"intset", b"hashtable"), unordered=True)
SORTED_SET: Final = TreeType(4, b"zset", (b"listpack", b"skiplist"))
STREAM: Final = TreeType(5, b"stream", (b"stream", b"stream"), state_bytes=40)
PAGED_STRING: Final = TreeType(6, b"string", (b"raw", b"raw"), state_bytes=4)
"""See `string_pieces.py`."""
TYPES: Final[dict[int, ValueType]] = {
    it.number: it for it in (STRING, HASH, LIST, SET, SORTED_SET, STREAM, PAGED_STRING)
}
"""By number."""
QUEUE_TYPES: Final = {it.number: it for it in (LIST, SORTED_SET, STREAM)}
"""The types in which clients keep jobs, by number."""
FIELDS: Final[dict[int, Field]] = {FIELD_EXPIRY.flag: FIELD_EXPIRY}
"""By flag."""


def is_string(flags: int) -> bool:
    """Whether a row with these flags has a string, plain or paged."""
    return flags & _TYPE_BITS in (STRING.number, PAGED_STRING.number)


def field_expiry_ms(row: bytes) -> int:
    """Return the `FIELD_EXPIRY` of a row, 0 if it has none."""
    at = codec.ROW_HEADER_BYTES
    return row[0] & FIELD_EXPIRY.flag and int.from_bytes(row[at : at + codec.FIELD_BYTES], "big")


def value_bytes(head: Head) -> int:
    """Return the size of the value in a row; for a paged string, that of the string."""
    row, size_bytes = head
    if row[0] == layout.PAGED_STRING:
        return string_pieces.length_in(tree.decode_root(row[codec.ROW_HEADER_BYTES :])[1])
    return size_bytes - codec.value_at(row[0])


def type_of(flags: int) -> ValueType:
    """Return the type that the flags of a row name; ProtocolError if it is unknown."""
    found = TYPES.get(flags & _TYPE_BITS)
    if found is None:
        raise ProtocolError(f"this program does not know values of type {flags & _TYPE_BITS}")
    return found


class Extent(NamedTuple):
    """An upper bound of what a command can read from a key, by which its cost is estimated."""

    size_bytes: int
    """The size of a string's row. For a collection, no element is larger than this."""
    length: int = 1
    """The number of items of a collection."""
    is_paged_string: bool = False


def extent_of(head: Head | None) -> Extent:
    """Return the extent of a row, from its head alone."""
    if head is None:
        return Extent(0, 0)
    row, size_bytes = head
    if not isinstance(type_of(row[0]), TreeType):
        return Extent(size_bytes)
    if row[0] == layout.PAGED_STRING:
        return Extent(value_bytes(head), is_paged_string=True)
    largest_bytes, _, page = tree.decode_root(row[codec.value_at(row[0]) :])
    # `largest_bytes` covers only long values. Any other item has at most limits.ITEM_BYTES.
    return Extent(max(largest_bytes, limits.ITEM_BYTES), tree.count_elements(page))


def fields_of(row: bytes) -> Iterator[tuple[Field, int]]:
    """Yield the further fields of a row; ProtocolError if one is unknown."""
    pos = codec.ROW_HEADER_BYTES
    for flag in (16, 32, 64, 128):
        if row[0] & flag:
            if flag not in FIELDS:
                raise ProtocolError(f"this program does not know the field {flag:#04x} of a key")
            yield FIELDS[flag], int.from_bytes(row[pos : pos + codec.FIELD_BYTES], "big")
            pos += codec.FIELD_BYTES


def check(row: bytes) -> None:
    """Raise ProtocolError if this program cannot read a row that comes from elsewhere."""
    try:
        _, expiry_ms, value = codec.decode_row(row)
    except InvariantViolation as error:
        raise ProtocolError(str(error)) from None
    if expiry_ms > INT64_MAX:
        raise ProtocolError(f"no key expires at {expiry_ms}")
    if row[0]:
        found = type_of(row[0])
        for _ in fields_of(row):
            pass
        if row[0] & FIELD_EXPIRY.flag and not (
            found is HASH and 0 < field_expiry_ms(row) <= NOT_YET_MS
        ):
            raise ProtocolError("only the fields of a hash expire, and not at such a time")
        if not found.is_readable(value, bool(row[0] & layout.PAGED)):
            raise ProtocolError(f"this is no {found.name.decode()}: {value[:40]!r}")
