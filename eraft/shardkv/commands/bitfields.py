"""BITFIELD, which reads and changes integers of any width within a string value."""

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
_GET_ARGS, _CHANGE_ARGS = 3, 4

bitfield = CommandGroup("bitmap", "bitmap")


class Field(NamedTuple):
    """An integer within a value."""

    signed: bool
    numbers: int
    """How many different numbers it can be."""
    first: int
    """The first byte that has a part of it."""
    end: int
    """The first byte behind it."""
    behind: int
    """So many bits of its last byte do not belong to it."""

    def wrapped(self, number: int) -> int:
        """Return what its bits keep of a number."""
        number %= self.numbers
        return number - self.numbers if self.signed and 2 * number >= self.numbers else number

    def fitted(self, number: int, overflow: bytes) -> int | None:
        """Return the number for it that OVERFLOW chooses, None if it is to stay as it is."""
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
        # Zeros follow the value.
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
        number += new % field.numbers - old % field.numbers << field.behind
        part[pos] = number.to_bytes(size_bytes, "big")
        return old if word == b"SET" else new


@lru_cache(limits.BITFIELD_OPERATIONS)
def _field(encoding: bytes, offset: bytes) -> Field:
    found = _ENCODING.fullmatch(encoding)
    if found is None or int(found[2]) > (64 if found[1] == b"i" else 63):
        raise CommandError(_NO_ENCODING)
    width, first = int(found[2]), bit_offset(offset.removeprefix(b"#"))
    if offset.startswith(b"#"):
        first = bit_offset(b"%d" % (first * width))
    end = first + width
    return Field(found[1] == b"i", 1 << width, first // 8, (end + 7) // 8, -end % 8)


def _operations(args: list[bytes]) -> list[Operation]:
    """Return what the arguments behind the key stand for."""
    found: list[Operation] = []
    overflow, pos = b"WRAP", 0
    while pos < len(args):
        word, left = args[pos].upper(), len(args) - pos
        if word == b"OVERFLOW" and left > 1:
            overflow = args[pos + 1].upper()
            if overflow not in (b"WRAP", b"SAT", b"FAIL"):
                raise CommandError(_NO_OVERFLOW)
            pos += 2
        elif word == b"GET" and left >= _GET_ARGS:
            found.append(Operation(word, _field(*args[pos + 1 : pos + 3])))
            pos += _GET_ARGS
        elif word in (b"SET", b"INCRBY") and left >= _CHANGE_ARGS:
            field, amount = _field(*args[pos + 1 : pos + 3]), to_int(args[pos + 3])
            found.append(Operation(word, field, amount, overflow))
            pos += _CHANGE_ARGS
        else:
            raise CommandError(SYNTAX_ERROR)
    return found


def _check(args: list[bytes]) -> None:
    if len(_operations(args[2:])) > limits.BITFIELD_OPERATIONS:
        raise CommandError(_TOO_MANY)


def _reach(operations: list[Operation]) -> int:
    """Return the size that a value has at least afterwards, 0 if nothing changes it."""
    return max((it.field.end for it in operations if it.word != b"GET"), default=0)


def _spans(operations: list[Operation], row_bytes: int) -> dict[int, int]:
    """Return the ends of the parts that operations touch, by their starts.

    A plain string of `row_bytes` has no gap, as each read would copy all of it.
    """
    spans: dict[int, int] = {}
    start = end = -1
    for first, behind in sorted((it.field.first, it.field.end) for it in operations):
        if not spans:
            start = first
        elif first > max(end, row_bytes):
            spans[start], start = max(end, row_bytes), first
        spans[start] = end = max(end, behind)
    return spans


def _run(
    view: View, key: bytes, head: Head, operations: list[Operation]
) -> tuple[list[Reply], list[Patch], bool]:
    """Return the replies to operations, the parts of the new value, and whether it differs."""
    spans = _spans(operations, 0 if head is None or is_paged(view, key, head) else head[1])
    starts, size_bytes = list(spans), _reach(operations)
    old = [view.part(key, *it) if head and it[0] < head[1] else b"" for it in spans.items()]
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
    return _run(view, key, view.string_head(key), operations)[0]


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
        write_bits(data, key, head, patches, changes)
    return replies
