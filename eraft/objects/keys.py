"""The encoding of the keys of a `State`, which keeps their order.

Two keys get the same bytes exactly if Python takes them for equal, and no key's bytes begin with
those of another. Keys of different kinds sort by the first byte:

    0x10   None
    0x20   a number: the nearest double, then two bytes for an integer's difference from it
    0x30   a str in UTF-8, escaped and ended as bytes are
    0x40   bytes, with 0x00 0xFF for each zero, and 0x00 0x00 at the end
    0x50   a UUID
    0x60   a tuple: its items, and 0x00 at the end

`State` builds its row keys from these bytes, so a scan of the rows yields the keys in order. There
is no decoder, because the value of each row has the key once more, as `encoding.py` writes it.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from math import isnan
from typing import Any, Final
from uuid import UUID

_DOUBLE: Final = struct.Struct(">d")
_NUMBER: Final = struct.Struct(">BQH")
_SIGN_BIT: Final = 1 << 63
_ALL_BITS: Final = (1 << 64) - 1
_NO_REMAINDER: Final = 1 << 15
"""The stored form of a difference of 0. This bias lets a negative difference sort first."""


def encode(key: object) -> bytes:
    """Return the bytes of a key. TypeError or ValueError if it cannot be a key."""
    encoder = _ENCODERS.get(type(key))
    if encoder is None:
        raise TypeError(
            f"a key cannot be a {type(key).__name__}: use a str, bytes, a number, a UUID, None,"
            " or a tuple of these"
        )
    return encoder(key)


def tuple_prefix(items: tuple[object, ...]) -> bytes:
    """Return the common prefix of all tuple keys that begin with these items."""
    return b"\x60" + b"".join(map(encode, items))


def _number(number: float) -> bytes:
    if isinstance(number, int) and abs(number) > _ALL_BITS:
        raise ValueError("an integer in a key can have at most 64 bits")
    if isnan(number):
        raise ValueError("NaN cannot be a key, because it equals nothing")
    nearest = float(number) + 0.0  # The addition turns -0.0 into 0.0.
    remainder = number - int(nearest) if isinstance(number, int) else 0
    bits = int.from_bytes(_DOUBLE.pack(nearest), "big")
    # Doubles sort as unsigned integers after all bits of a negative one are flipped, and only the
    # sign bit of a positive one.
    ordered = bits ^ _ALL_BITS if bits & _SIGN_BIT else bits | _SIGN_BIT
    return _NUMBER.pack(0x20, ordered, _NO_REMAINDER + remainder)


def _escaped(data: bytes) -> bytes:
    return data.replace(b"\x00", b"\x00\xff") + b"\x00\x00"


_ENCODERS: Final[dict[type, Callable[[Any], bytes]]] = {
    type(None): lambda _: b"\x10",
    bool: _number,
    int: _number,
    float: _number,
    str: lambda it: b"\x30" + _escaped(it.encode()),
    bytes: lambda it: b"\x40" + _escaped(it),
    UUID: lambda it: b"\x50" + it.bytes,
    tuple: lambda it: tuple_prefix(it) + b"\x00",
}
