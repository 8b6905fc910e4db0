"""Commands on the bits of string values. Bit 0 is the highest one of the first byte.

A `Patch` is an offset with the new bytes from there on.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

from typing import Final

from eraft import features, limits
from eraft._impl import bulk_ops
from eraft.fast_syntax import ReplyShape
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.errors import (
    SYNTAX_ERROR,
    CommandError,
    error,
    limit_error,
    parse_int,
    to_int,
    without_code,
)
from eraft.shardkv.types.keyspace import Data, Head, Reply, View
from eraft.shardkv.types.strings import Patch, is_paged, max_size_bytes, overwrite

NO_OFFSET: Final = error(b"bit offset is not an integer or out of range")
OFFSET_TOO_LARGE: Final = limit_error(without_code(NO_OFFSET))
"""The same text for an offset that Redis would accept, but that is beyond eraft's limit."""
_NO_BIT = error(b"bit is not an integer or out of range")
_NO_WANTED_BIT = error(b"The bit argument must be 1 or 0.")
_BITS = 1 << 32
"""The number of bits in the largest value of Redis. Every valid offset is below it."""
SLICE_BYTES: Final = 256 * limits.KIB
"""A command holds this much of a paged string in memory at a time."""
_PIECE_BYTES = 16 * limits.KIB
"""BITPOS searches this many bytes in one step."""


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


def write_bits(data: Data, key: bytes, head: Head, patches: list[Patch], changes: bool) -> None:
    """Write parts of a string, if that `changes` it.

    Before features.PAGED_STRINGS, the row is written even without a change, as older replicas do.
    """
    if changes or data.protocol < features.PAGED_STRINGS:
        overwrite(data, key, head, patches, b"setbit" if changes else b"")


bitmap = CommandGroup(
    "bitmap", "bitmap", {"offset": bit_offset, "bit": _bit, "wanted": _wanted_bit}
)


@bitmap.read(
    "GETBIT key offset:offset",
    "2.2.0",
    "Returns a bit of a value",
    flags="fast",
    shape=ReplyShape.CALL,
    in_place=True,
)
def getbit(view: View, key: bytes, offset: int) -> Reply:
    return int(_byte(view, key, view.string_head(key), offset) & _mask(offset) > 0)


@bitmap.write(
    "SETBIT key offset:offset value:bit",
    "2.2.0",
    "Sets a bit of a value and returns the old one",
    flags="denyoom",
    use="RW access update",
    copies=True,
    reaches=lambda key, offset, bit: offset // 8 + 1,
    in_place=True,
    protocol=features.COPYING_WRITES,
)
def setbit(data: Data, key: bytes, offset: int, bit: int) -> Reply:
    if offset // 8 >= max_size_bytes(data):
        return OFFSET_TOO_LARGE
    head = data.string_head(key)
    mask = _mask(offset)
    old = _byte(data, key, head, offset)
    new = old | mask if bit else old & ~mask
    changes = head is None or head[1] <= offset // 8 or new != old
    write_bits(data, key, head, [(offset // 8, bytes((new,)))], changes)
    return int(old & mask > 0)


def _byte(view: View, key: bytes, head: Head, offset: int) -> int:
    """Return the byte that has the bit at `offset`."""
    pos = offset // 8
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
    _, size_bytes = head
    first, last = _range(size_bytes, start, end, _unit(args[2:]))
    if first > last:
        return 0
    count = 0
    stop = last // 8 + 1
    # A plain string is read at once, because reading any part of it reads its whole row.
    step = SLICE_BYTES if is_paged(view, key, head) else size_bytes
    for pos in range(first // 8, stop, step):
        part = view.part(key, pos, min(pos + step, stop))
        view.pause()
        count += bulk_ops.count_bits(part)
        if pos == first // 8:
            count -= (part[0] >> 8 - first % 8).bit_count()  # the bits before `first`
    return count - (part[-1] & 0x7F >> last % 8).bit_count()  # the bits after `last`


@bitmap.read(
    "BITPOS key bit:wanted [start:int [end:int [BYTE|BIT]]]",
    "2.8.7",
    "Returns the place of the first bit that is 1, or 0",
    shape=ReplyShape.CALL,
)
def bitpos(view: View, key: bytes, bit: int, args: list[bytes]) -> Reply:
    """Without `end`, the value counts as followed by zeros, so a search for 0 always succeeds."""
    head = view.string_head(key)
    if head is None:
        return -1 if bit else 0
    if len(args) > 3:
        return SYNTAX_ERROR
    start = to_int(args[0]) if args else 0
    unit = _unit(args[2:])
    end = to_int(args[1]) if len(args) > 1 else -1
    _, size_bytes = head
    first, last = _range(size_bytes, start, end, unit)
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
        view.pause()
        if piece == others[: len(piece)]:
            continue
        # The XOR leaves a 1 wherever the piece has the wanted bit.
        found = int.from_bytes(piece, "big") ^ int.from_bytes(others[: len(piece)], "big")
        end = (pos + len(piece)) * 8
        behind = max(end - 1 - last, 0)
        # Keep only the bits from `first` to `last`.
        found = (found & (1 << end - max(first, pos * 8)) - 1) >> behind << behind
        if found:
            return end - found.bit_length()
    return -1
