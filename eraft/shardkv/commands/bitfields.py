"""BITFIELD and BITFIELD_RO, which read and change integers of any width within a string.

A `Patch` is an offset with the new bytes from there on.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

import re
from bisect import bisect_right
from functools import lru_cache
from typing import Final, NamedTuple

from eraft import features, limits
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.commands.bits import OFFSET_TOO_LARGE, bit_offset, write_bits
from eraft.shardkv.errors import SYNTAX_ERROR, CommandError, error, limit_error, to_int
from eraft.shardkv.types.keyspace import Data, Head, Reply, View
from eraft.shardkv.types.strings import Patch, is_paged, max_size_bytes

_NO_ENCODING = error(
    b"Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is."
)
_NO_OVERFLOW = error(b"Invalid OVERFLOW type specified")
_ONLY_GET = error(b"BITFIELD_RO only supports the GET subcommand")
_TOO_MANY = limit_error(b"more operations than BITFIELD may have (%d)" % limits.BITFIELD_OPERATIONS)
_ENCODING: Final = re.compile(rb"([iu])([1-9][0-9]?)")
_GET_ARGS = 3
_CHANGE_ARGS = 4

bitfield = CommandGroup("bitmap", "bitmap")


class Field(NamedTuple):
    """An integer within a value."""

    signed: bool
    numbers: int
    """The number of values that it can hold: 2 ** width."""
    first: int
    """The offset of the first byte that has a part of it."""
    end: int
    """The offset of the first byte after it."""
    behind: int
    """The number of bits in its last byte that come after it."""

    def wrapped(self, number: int) -> int:
        """Return a number wrapped around to the range of this field."""
        number %= self.numbers
        return number - self.numbers if self.signed and 2 * number >= self.numbers else number

    def fitted(self, number: int, overflow: bytes) -> int | None:
        """Return what to store for a number under an OVERFLOW rule, None to store nothing."""
        kept = self.wrapped(number)
        if kept == number or overflow == b"WRAP":
            return kept
        if overflow == b"FAIL":
            return None
        lowest = -self.numbers // 2 if self.signed else 0
        return lowest if number < lowest else lowest + self.numbers - 1


class Operation(NamedTuple):
    """An operation on one integer."""

    word: bytes
    field: Field
    amount: int = 0
    """The argument of SET and INCRBY."""
    overflow: bytes = b"WRAP"

    def run(self, part: bytearray, start: int) -> int | None:
        """Execute it on the part of a value that begins at `start`, and return the reply."""
        word, field, amount, overflow = self
        pos = slice(field.first - start, field.end - start)
        size_bytes = field.end - field.first
        # The field may reach beyond the end of the value, where it reads zeros.
        number = int.from_bytes(part[pos].ljust(size_bytes, b"\0"), "big")
        old = field.wrapped(number >> field.behind)
        if word == b"GET":
            return old
        if word == b"INCRBY":
            amount += old
        elif not field.signed:
            amount %= 1 << 64  # as Redis reads it
        new = field.fitted(amount, overflow)
        if new is None:
            return None
        # Replace the field's bits within its bytes. The modulo gives the unsigned form of each
        # value.
        number += new % field.numbers - old % field.numbers << field.behind
        part[pos] = number.to_bytes(size_bytes, "big")
        return old if word == b"SET" else new


@lru_cache(limits.BITFIELD_OPERATIONS)
def _field(encoding: bytes, offset: bytes) -> Field:
    found = _ENCODING.fullmatch(encoding)
    if found is None or int(found[2]) > (64 if found[1] == b"i" else 63):
        raise CommandError(_NO_ENCODING)
    width = int(found[2])
    first = bit_offset(offset.removeprefix(b"#"))
    if offset.startswith(b"#"):
        first = bit_offset(b"%d" % (first * width))
    end = first + width
    return Field(found[1] == b"i", 1 << width, first // 8, (end + 7) // 8, -end % 8)


def _operations(args: list[bytes]) -> list[Operation]:
    """Parse the arguments after the key into operations."""
    found: list[Operation] = []
    overflow = b"WRAP"
    pos = 0
    while pos < len(args):
        word = args[pos].upper()
        left = len(args) - pos
        if word == b"OVERFLOW" and left > 1:
            overflow = args[pos + 1].upper()
            if overflow not in (b"WRAP", b"SAT", b"FAIL"):
                raise CommandError(_NO_OVERFLOW)
            pos += 2
        elif word == b"GET" and left >= _GET_ARGS:
            found.append(Operation(word, _field(*args[pos + 1 : pos + 3])))
            pos += _GET_ARGS
        elif word in (b"SET", b"INCRBY") and left >= _CHANGE_ARGS:
            field = _field(*args[pos + 1 : pos + 3])
            amount = to_int(args[pos + 3])
            found.append(Operation(word, field, amount, overflow))
            pos += _CHANGE_ARGS
        else:
            raise CommandError(SYNTAX_ERROR)
    return found


def _check(args: list[bytes]) -> None:
    if len(_operations(args[2:])) > limits.BITFIELD_OPERATIONS:
        raise CommandError(_TOO_MANY)


def _reach(operations: list[Operation]) -> int:
    """Return the size that the value has at least after the operations; 0 if they only read."""
    return max((it.field.end for it in operations if it.word != b"GET"), default=0)


def _spans(operations: list[Operation], row_bytes: int) -> dict[int, int]:
    """Return the parts of the value that the operations touch, as a map from start to end.

    `row_bytes` is the size of a plain string, and 0 for a paged one. Within a plain string, all
    parts are joined into one, because reading each part would copy the whole row.
    """
    spans: dict[int, int] = {}
    start = end = -1
    for first, behind in sorted((it.field.first, it.field.end) for it in operations):
        if not spans:
            start = first
        elif first > max(end, row_bytes):
            spans[start] = max(end, row_bytes)
            start = first
        spans[start] = end = max(end, behind)
    return spans


def _run(
    view: View, key: bytes, head: Head, operations: list[Operation]
) -> tuple[list[Reply], list[Patch], bool]:
    """Return the replies to operations, the parts of the new value, and whether it differs."""
    spans = _spans(operations, 0 if head is None or is_paged(view, key, head) else head[1])
    starts = list(spans)
    size_bytes = _reach(operations)
    old = [view.part(key, *it) if head and it[0] < head[1] else b"" for it in spans.items()]
    # Pad the parts with zeros, as far as a write extends the value.
    parts = [
        bytearray(part).ljust(min(spans[start], size_bytes) - start, b"\0")
        for start, part in zip(starts, old, strict=True)
    ]
    replies: list[Reply] = []
    for operation in operations:
        at = bisect_right(starts, operation.field.first) - 1
        replies.append(operation.run(parts[at], starts[at]))
    patches = [(start, bytes(part)) for start, part in zip(starts, parts, strict=True) if part]
    return replies, patches, parts != old


@bitfield.read(
    "BITFIELD_RO key [GET encoding offset:int ...]",
    "6.0.0",
    "Returns integers of any width within a value",
    flags="fast",
    in_place=True,
    check=_check,
    differs=f"A call may have at most {limits.BITFIELD_OPERATIONS} operations.",
)
def bitfield_ro(view: View, key: bytes, args: list[bytes]) -> Reply:
    operations = _operations(args)
    if _reach(operations):
        return _ONLY_GET
    replies, _, _ = _run(view, key, view.string_head(key), operations)
    return replies


@bitfield.write(
    "BITFIELD key [GET encoding offset:int|[OVERFLOW <WRAP|SAT|FAIL>]"
    " <SET encoding offset:int value:int|INCRBY encoding offset:int increment:int> ...]",
    "3.2.0",
    "Returns and changes integers of any width within a value",
    flags="denyoom",
    use="RW access update",
    lesser_use="RO access",
    copies="SET INCRBY",
    in_place=True,
    reaches=lambda key, args: _reach(_operations(args)),
    check=_check,
    protocol=features.COPYING_WRITES,
    differs=f"A call may have at most {limits.BITFIELD_OPERATIONS} operations. It costs as much as"
    " a write, even if it has only GET.",
)
def bitfield_and_change(data: Data, key: bytes, args: list[bytes]) -> Reply:
    operations = _operations(args)
    size_bytes = _reach(operations)
    if size_bytes > max_size_bytes(data):
        return OFFSET_TOO_LARGE
    head = data.string_head(key)
    replies, patches, changes = _run(data, key, head, operations)
    if size_bytes:
        # Some operation is a SET or an INCRBY.
        write_bits(data, key, head, patches, changes)
    return replies
