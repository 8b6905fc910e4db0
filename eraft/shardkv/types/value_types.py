"""The types of values and the further fields of keys: what eraft has to know of each, in one place.

The flags of a row name its type and its fields, as `eraft._pure.kv.row_codec` describes. So rows of
any type are stored, moved, copied and backed up as they are. A new type is one more `ValueType` in
`TYPES`, a new field one more `Field` in `FIELDS`; whatever eraft does with values asks these.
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
"""Section and checksum, before a field or a member in the name of its item."""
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
        """Whether this can be the value in a row, which may say that it refers to other rows."""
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
    """As in `tree.Tree`."""
    state_bytes: int = 0

    def is_readable(self, value: bytes, paged: bool) -> bool:
        try:
            largest_bytes, state, page = tree.decode_root(value)
        except struct.error:
            return False
        tree.check_page(page, ordered=not self.unordered)
        refers = bool(page[0]) or any(item.is_long for item in tree.decode_page(page)[1])
        has_size = largest_bytes or page[0] or not refers
        is_paged = refers or self is PAGED_STRING
        return bool(has_size) and is_paged == paged and len(state) == self.state_bytes

    def encoding(self, value: bytes, size_bytes: int) -> bytes:
        height, items = tree.decode_page(tree.decode_root(value)[2])
        is_large = bool(height) or any(item.is_long for item in items)
        if self is SET:  # Redis 7.0 has no other small sets than those of integers
            is_large |= any(parse_int(item.name[HASHED_BYTES:]) is None for item in items)
        return self.encodings[is_large]


class Field:
    """A further field of a key: a number of 64 bits."""

    flag: int
    """The bit of the flags that announces it: 16, 32, 64 or 128."""

    def commands(self, key: bytes, number: int) -> list[Command]:
        """Return the commands that tell the field of an existing key to any Redis."""
        raise NotImplementedError


class FieldExpiry(Field):
    """The earliest expiry time of the fields of a hash, NOT_YET_MS while a restore fills that."""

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
    """The most that a command can take from a key."""

    size_bytes: int
    """The size of a string's row. No element of a collection is larger."""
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
