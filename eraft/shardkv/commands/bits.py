"""Commands on the bits of string values. Bit 0 is the highest one of the first byte."""

from typing import Final

from eraft import features, limits
from eraft._impl import bulk_ops
from eraft.fast_syntax import ReplyShape
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.commands.many_keys import to_read
from eraft.shardkv.commands.strings import overwrite
from eraft.shardkv.errors import (
    SYNTAX_ERROR,
    CommandError,
    error,
    limit_error,
    parse_int,
    to_int,
)
from eraft.shardkv.types.keyspace import Data, Reply, View

NO_OFFSET: Final = error(b"bit offset is not an integer or out of range")
OFFSET_TOO_LARGE: Final = limit_error(NO_OFFSET.removeprefix(b"ERR "))
_NO_BIT = error(b"bit is not an integer or out of range")
_NO_WANTED_BIT = error(b"The bit argument must be 1 or 0.")
_ONE_SOURCE = error(b"BITOP NOT must be called with a single source key.")
_TOO_LONG = limit_error(b"BITOP takes values of at most %d bytes together" % limits.BITOP_BYTES)
_BITS = 1 << 32
"""In the largest value of Redis. Behind the end of a value, GETBIT answers 0 for so many."""
_PIECE_BYTES = 16 * limits.KIB
"""Looked at in one step to find a bit."""


def bit_offset(text: bytes) -> int:
    """Return the offset of a bit; CommandError if it is none."""
    offset = parse_int(text)
    if offset is None or not 0 <= offset < _BITS:
        raise CommandError(NO_OFFSET)
    return offset


def _bit(text: bytes) -> int:
    if text not in (b"0", b"1"):
        raise CommandError(_NO_BIT)
    return int(text)


def _wanted_bit(text: bytes) -> int:
    bit = to_int(text)
    if bit not in (0, 1):
        raise CommandError(_NO_WANTED_BIT)
    return bit


def _operation(text: bytes) -> bytes:
    if text.upper() not in (b"AND", b"OR", b"XOR", b"NOT"):
        raise CommandError(SYNTAX_ERROR)
    return text.upper()


bitmap = CommandGroup(
    "bitmap",
    "bitmap",
    {"offset": bit_offset, "bit": _bit, "wanted": _wanted_bit, "operation": _operation},
)


@bitmap.read(
    "GETBIT key offset:offset",
    "2.2.0",
    "Returns a bit of a value",
    flags="fast",
    shape=ReplyShape.CALL,
)
def getbit(view: View, key: bytes, offset: int) -> Reply:
    return int(_byte(view, key, offset) & _mask(offset) > 0)


@bitmap.write(
    "SETBIT key offset:offset value:bit",
    "2.2.0",
    "Sets a bit of a value and returns the old one",
    flags="denyoom",
    use="RW access update",
    copies=True,
    reaches=lambda key, offset, bit: offset // 8 + 1,
    differs="costs as much as a SET of the whole value: spread a large bitmap over several keys",
    protocol=features.COPYING_WRITES,
)
def setbit(data: Data, key: bytes, offset: int, bit: int) -> Reply:
    if offset // 8 >= limits.VALUE_SIZE_BYTES:
        return OFFSET_TOO_LARGE
    old, mask = _byte(data, key, offset), _mask(offset)
    head, new = data.head(key), old | mask if bit else old & ~mask
    overwrite(data, key, offset // 8, bytes([new]), head)
    if head is None or head[1] <= offset // 8 or new != old:
        data.notify(b"setbit", key)
    return int(old & mask > 0)


def _byte(view: View, key: bytes, offset: int) -> int:
    """Return the byte that has the bit at `offset`."""
    head, pos = view.string_head(key), offset // 8
    return 0 if head is None or pos >= head[1] else view.part(key, pos, pos + 1)[0]


def _mask(offset: int) -> int:
    return 0x80 >> offset % 8


# Ranges of bits


def _range(size_bytes: int, start: int, end: int, unit: bytes) -> tuple[int, int]:
    """Return the first and the last bit from `start` to `end`, in a value of this size.

    Both ends are inclusive, negative ones count from the end.
    """
    scale = 1 if unit == b"BIT" else 8
    size = size_bytes * 8 // scale
    start = max(start + size, 0) if start < 0 else start
    end = min(max(end + size, 0) if end < 0 else end, size - 1)
    return start * scale, end * scale + scale - 1


def _unit(args: list[bytes]) -> bytes:
    """Return the unit of a range, which may be missing."""
    unit = args[0].upper() if args else b"BYTE"
    if unit not in (b"BYTE", b"BIT"):
        raise CommandError(SYNTAX_ERROR)
    return unit


@bitmap.read(
    "BITCOUNT key [start:int end:int [BYTE|BIT]]",
    "2.6.0",
    "Counts the bits of a value that are 1",
    shape=ReplyShape.CALL,
)
def bitcount(view: View, key: bytes, args: list[bytes]) -> Reply:
    head = view.string_head(key)
    if head is None:
        return 0
    if len(args) not in (0, 2, 3):
        return SYNTAX_ERROR
    start, end = map(to_int, args[:2] or (b"0", b"-1"))
    if end < start < 0:
        return 0
    first, last = _range(head[1], start, end, _unit(args[2:]))
    if first > last:
        return 0
    part = view.part(key, first // 8, last // 8 + 1)
    before, after = part[0] >> 8 - first % 8, part[-1] & 0x7F >> last % 8
    return bulk_ops.count_bits(part) - before.bit_count() - after.bit_count()


@bitmap.read(
    "BITPOS key bit:wanted [start:int [end:int [BYTE|BIT]]]",
    "2.8.7",
    "Returns the place of the first bit that is 1, or 0",
    shape=ReplyShape.CALL,
)
def bitpos(view: View, key: bytes, bit: int, args: list[bytes]) -> Reply:
    """Without `end`, zeros follow the value."""
    head = view.string_head(key)
    if head is None:
        return -1 if bit else 0
    if len(args) > 3:
        return SYNTAX_ERROR
    start, unit = to_int(args[0]) if args else 0, _unit(args[2:])
    end = to_int(args[1]) if len(args) > 1 else -1
    first, last = _range(head[1], start, end, unit)
    if first > last:
        return -1
    found = _find_bit(view, key, bit, first, last)
    return last + 1 if found < 0 and not bit and len(args) < 2 else found


def _find_bit(view: View, key: bytes, bit: int, first: int, last: int) -> int:
    """Return the offset of the first such bit in a range, -1 if there is none."""
    others = (b"\0" if bit else b"\xff") * _PIECE_BYTES
    stop = last // 8 + 1
    for pos in range(first // 8, stop, _PIECE_BYTES):
        piece = view.part(key, pos, min(pos + _PIECE_BYTES, stop))
        if piece == others[: len(piece)]:
            continue
        found = int.from_bytes(piece, "big") ^ int.from_bytes(others[: len(piece)], "big")
        end = (pos + len(piece)) * 8
        behind = max(end - 1 - last, 0)
        found = (found & (1 << end - max(first, pos * 8)) - 1) >> behind << behind
        if found:
            return end - found.bit_length()
    return -1


# Operations on whole values


def _check_sources(args: list[bytes]) -> None:
    if args[1].upper() == b"NOT" and len(args) > 4:
        raise CommandError(_ONE_SOURCE)


@bitmap.write(
    "BITOP operation:operation destkey key [key ...]",
    "2.6.0",
    "Sets a key to AND, OR, XOR or NOT of the bits of values",
    flags="denyoom",
    use="OW update, RO access",
    copies=True,
    work=lambda old_bytes, *_: min(old_bytes, limits.BITOP_BYTES),
    check=_check_sources,
    protocol=features.COPYING_WRITES,
    differs=f"the values may have {limits.BITOP_BYTES} bytes together, because other clients wait"
    " meanwhile",
)
def bitop(data: Data, operation: bytes, destkey: bytes, keys: list[bytes]) -> Reply:
    """Zeros follow the values that are shorter than others."""
    heads = [data.string_head(key) for key in to_read(data, keys)]
    sizes = [0 if head is None else head[1] for head in heads]
    if sum(sizes) > limits.BITOP_BYTES:
        return _TOO_LONG
    sized = to_read(data, zip(keys, sizes, strict=True))
    values = [data.part(key, 0, size) if size else b"" for key, size in sized]
    if operation == b"NOT":
        operation, values = b"XOR", [*values, b"\xff" * sizes[0]]
    value, old = bulk_ops.combine_bits(operation, values), data.head(destkey)
    old_expiry_ms = 0 if old is None else old[0]
    if value:
        data.put(destkey, value, 0, old_expiry_ms)
        data.notify(b"set", destkey)
    elif old is not None:
        data.remove(destkey, old_expiry_ms)
        data.notify(b"del", destkey)
    return len(value)
