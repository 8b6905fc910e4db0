"""Listpacks, ziplists and intsets: the strings in which Redis packs several items.

    listpack    u32 size, u16 count, items, u8 255      item: encoding, data, their size
    ziplist     u32 size, u32 last, u16 count, items, u8 255
                                                        item: size before, encoding, data
    intset      u32 size of an integer, u32 count, ascending integers

`dump_collections.py` and `dump_streams.py` call such a string a *block*. Numbers are little-endian,
except for the lengths in encodings of two bytes, and for the lengths in ziplists. A count of 65535
means "unknown". Readers yield integers as text, and raise ProtocolError for any damage.
"""

import struct
from collections.abc import Callable, Iterator, Sequence
from typing import Final, TypeAlias

from eraft.errors import ProtocolError
from eraft.shardkv.errors import parse_int

_ReadItem: TypeAlias = Callable[[bytes, int], tuple[bytes, int]]
"""Returns the item at an offset of a block, and the offset of the next one."""

_LISTPACK: Final = struct.Struct("<IH")
_ZIPLIST: Final = struct.Struct("<I4xH")
_INTSET: Final = struct.Struct("<II")
_END: Final = b"\xff"
_UNKNOWN_COUNT: Final = 0xFFFF
_LISTPACK_INTEGERS: Final = {0xF1: 2, 0xF2: 3, 0xF3: 4, 0xF4: 8}
_ZIPLIST_INTEGERS: Final = {0xFE: 1, 0xC0: 2, 0xF0: 3, 0xD0: 4, 0xE0: 8}
"""The size in bytes of an integer, by the first byte of its encoding."""


def read_listpack(block: bytes) -> Iterator[bytes]:
    """Yield the items of a listpack."""
    return _read(block, _LISTPACK, _listpack_item)


def read_ziplist(block: bytes) -> Iterator[bytes]:
    """Yield the items of a ziplist."""
    return _read(block, _ZIPLIST, _ziplist_item)


def read_intset(block: bytes) -> Iterator[bytes]:
    """Yield the integers of an intset."""
    size, count = _INTSET.unpack_from(block) if len(block) >= _INTSET.size else (0, 0)
    if size not in (2, 4, 8) or len(block) != _INTSET.size + size * count:
        raise ProtocolError("an intset has the wrong size")
    for pos in range(_INTSET.size, len(block), size):
        yield _integer(block, pos, size)[0]


def listpack(items: Sequence[bytes], *, as_redis_7: bool = False) -> bytes:
    """Return the listpack of items.

    Redis 7 and 8 encode an item's size differently if it is 2**14 - 1 or 2**21 - 1.
    """
    body = b"".join(it + _size_backwards(len(it), as_redis_7) for it in map(_encode, items)) + _END
    return _LISTPACK.pack(_LISTPACK.size + len(body), min(len(items), _UNKNOWN_COUNT)) + body


def _read(block: bytes, header: struct.Struct, read_item: _ReadItem) -> Iterator[bytes]:
    pos = header.size
    end = len(block) - len(_END)
    found = 0
    size_bytes, count = header.unpack_from(block) if pos <= end else (-1, 0)
    if size_bytes != len(block) or not block.endswith(_END):
        raise ProtocolError("a block has the wrong size")
    while pos < end:
        try:
            item, pos = read_item(block, pos)
        except LookupError:
            raise ProtocolError("an item has an unknown encoding") from None
        if pos > end:
            raise ProtocolError("an item is cut off")
        found += 1
        yield item
    if count not in (found, _UNKNOWN_COUNT):
        raise ProtocolError("a block has the wrong count")


def _listpack_item(block: bytes, pos: int) -> tuple[bytes, int]:
    head = block[pos]
    if head < 0x80:
        item = b"%d" % head
        end = pos + 1
    elif head < 0xC0:
        item, end = _string(block, pos + 1, head & 0x3F)
    elif head < 0xE0:
        number = (head & 0x1F) << 8 | block[pos + 1]
        # This is a signed integer of 13 bits.
        item = b"%d" % (number - 2 * (number & 0x1000))
        end = pos + 2
    elif head < 0xF0:
        item, end = _string(block, pos + 2, (head & 0x0F) << 8 | block[pos + 1])
    elif head == 0xF0:
        item, end = _string(block, pos + 5, int.from_bytes(block[pos + 1 : pos + 5], "little"))
    else:
        item, end = _integer(block, pos + 1, _LISTPACK_INTEGERS[head])
    # The item ends with its own size, in the form of Redis 7 or 8. Where these differ, that of
    # Redis 7 begins with a zero byte.
    size = _size_backwards(end - pos, as_redis_7=not block[end])
    if not block.startswith(size, end):
        raise ProtocolError("an item has the wrong size")
    return item, end + len(size)


def _ziplist_item(block: bytes, pos: int) -> tuple[bytes, int]:
    # Skip the size of the previous item, which takes 1 or 5 bytes.
    pos += 5 if block[pos] == 0xFE else 1
    head = block[pos]
    if head < 0x40:
        return _string(block, pos + 1, head)
    if head < 0x80:
        return _string(block, pos + 2, (head & 0x3F) << 8 | block[pos + 1])
    if head == 0x80:
        return _string(block, pos + 5, int.from_bytes(block[pos + 1 : pos + 5], "big"))
    # The integers from 0 to 12 are stored in the encoding itself.
    if 0xF1 <= head <= 0xFD:
        return b"%d" % (head - 0xF1), pos + 1
    return _integer(block, pos + 1, _ZIPLIST_INTEGERS[head])


def _string(block: bytes, pos: int, size: int) -> tuple[bytes, int]:
    return block[pos : pos + size], pos + size


def _integer(block: bytes, pos: int, size: int) -> tuple[bytes, int]:
    return b"%d" % int.from_bytes(block[pos : pos + size], "little", signed=True), pos + size


def _encode(item: bytes) -> bytes:
    """Return the encoding and the data of a listpack's item."""
    number = parse_int(item)
    size = len(item)
    if number is None:
        if size < 1 << 6:
            return bytes((0x80 | size,)) + item
        if size < 1 << 12:
            return (0xE000 | size).to_bytes(2, "big") + item
        return b"\xf0" + size.to_bytes(4, "little") + item
    if 0 <= number < 1 << 7:
        return bytes((number,))
    bits = max(number, ~number).bit_length() + 1
    if bits <= 13:
        return (0xC000 | number & 0x1FFF).to_bytes(2, "big")
    head, size = next(it for it in _LISTPACK_INTEGERS.items() if bits <= 8 * it[1])
    return bytes((head,)) + number.to_bytes(size, "little", signed=True)


def _size_backwards(size: int, as_redis_7: bool) -> bytes:
    """Return the size field that ends a listpack's item, by which Redis walks backwards.

    Each byte holds 7 bits. The top bit is set in all bytes but the first.
    """
    if size < 1 << 7:
        return bytes((size,))
    # At a size of 2**14 - 1 or 2**21 - 1, Redis 7 takes one byte more, with a leading zero.
    rounded_size = size + 1 if as_redis_7 else size
    highest = 7 * ((rounded_size.bit_length() - 1) // 7)
    lower = (size >> shift & 0x7F | 0x80 for shift in range(highest - 7, -1, -7))
    return bytes((size >> highest, *lower))
