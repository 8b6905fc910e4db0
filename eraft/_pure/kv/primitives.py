"""The steps that commands on collections repeat for each argument or element.

`eraft.shardkv.types` describes the names and scores of items.
"""

import re
import struct
from collections.abc import Callable
from typing import Any, Final, NoReturn, TypeVar
from zlib import crc32

__all__ = [
    "REPLY_OVERHEAD_BYTES",
    "charge_reply",
    "decode_score",
    "encode_score",
    "hashed_name",
    "parse_int",
    "scored_member",
]

T = TypeVar("T")

REPLY_OVERHEAD_BYTES: Final = 8
"""The size that each element adds to a reply, beside its bytes. Logged commands depend on it."""

_INTEGER: Final = re.compile(rb"0|-?[1-9]\d{0,18}")
_DOUBLE = struct.Struct(">d")
_BITS = struct.Struct(">Q")
_SIGN = 1 << 63
_ALL = (1 << 64) - 1
_MEMBER_AT: Final = 1 + _BITS.size


def parse_int(text: bytes) -> int | None:
    """Read a 64-bit integer as strictly as Redis: only its shortest form; otherwise None."""
    value = int(text) if _INTEGER.fullmatch(text) else None
    return value if value is not None and -_SIGN <= value < _SIGN else None


def hashed_name(section: bytes, field: bytes) -> bytes:
    """Return the name of the item of a field or a member."""
    return b"%b%b%b" % (section, crc32(field).to_bytes(4, "big"), field)


def encode_score(score: float) -> bytes:
    """Return a score as it is stored."""
    (bits,) = _BITS.unpack(_DOUBLE.pack(score or 0.0))
    # These flips make the bytes sort as the numbers do. Above, `or` has turned -0.0 into 0.0.
    return _BITS.pack(bits ^ (_ALL if bits & _SIGN else _SIGN))


def decode_score(stored: bytes) -> float:
    """Decode a stored score; ValueError unless it has eight bytes."""
    if len(stored) != _BITS.size:
        raise ValueError(f"a score of {len(stored)} bytes")
    (bits,) = _BITS.unpack(stored)
    score: float = _DOUBLE.unpack(_BITS.pack(bits ^ (_SIGN if bits & _SIGN else _ALL)))[0]
    return score


def scored_member(name: bytes) -> tuple[bytes, float]:
    """Return the member and the score in the name of an item that is ordered by score."""
    return name[_MEMBER_AT:], decode_score(name[1:_MEMBER_AT])


def charge_reply(view: Any, refuse: Callable[[], NoReturn], element: T) -> T:
    """Charge an element to `view.roots.reply_bytes` and return it; `refuse` if it does not fit."""
    view.roots.reply_bytes -= _reply_bytes(element)
    if view.roots.reply_bytes < 0:
        refuse()
    return element


def _reply_bytes(element: Any) -> int:
    if type(element) is bytes:
        return REPLY_OVERHEAD_BYTES + len(element)
    if isinstance(element, (list, tuple)):
        return sum(map(_reply_bytes, element))
    return REPLY_OVERHEAD_BYTES
