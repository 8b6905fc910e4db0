"""The encoding of arguments, results and state: MessagePack, with a few extension types.

A value comes back with the type that it had, or it is refused. Decoding runs no code of the
program. Logs and rows have this encoding, so the codes below never change:

    0   no data; as the first item of an array, it makes a tuple of the other items
    1   an integer beyond 64 bits, in big-endian two's complement
    2   a datetime, in ISO 8601
    3   a date, in ISO 8601
    4   a timedelta, as its microseconds in decimal
    5   a Decimal, as its text
    6   a UUID, as its 16 bytes
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import date, datetime, timedelta
from decimal import Decimal
from typing import Any, Final, NamedTuple
from uuid import UUID

import msgpack  # type: ignore[import-untyped]

_MICROSECOND: Final = timedelta(microseconds=1)
_BUFFER_BYTES: Final = 256
"""The first size of the encoder's buffer. Most values are small, and the buffer grows."""


class _Extension(NamedTuple):
    code: int
    to_bytes: Callable[[Any], bytes]
    from_bytes: Callable[[bytes], Any]


_EXTENSIONS: Final[dict[type, _Extension]] = {
    int: _Extension(
        1,
        lambda it: it.to_bytes(it.bit_length() // 8 + 1, "big", signed=True),
        lambda data: int.from_bytes(data, "big", signed=True),
    ),
    datetime: _Extension(
        2, lambda it: it.isoformat().encode(), lambda data: datetime.fromisoformat(data.decode())
    ),
    date: _Extension(
        3, lambda it: it.isoformat().encode(), lambda data: date.fromisoformat(data.decode())
    ),
    timedelta: _Extension(
        4, lambda it: b"%d" % (it // _MICROSECOND), lambda data: int(data) * _MICROSECOND
    ),
    Decimal: _Extension(
        5, lambda it: str(it).upper().encode(), lambda data: Decimal(data.decode())
    ),
    UUID: _Extension(6, lambda it: it.bytes, lambda data: UUID(bytes=data)),
}
_BY_CODE: Final = {it.code: it for it in _EXTENSIONS.values()}
_TUPLE_MARK: Final = msgpack.ExtType(0, b"")
_SUPPORTED: Final = (
    "None, bool, int, float, str, bytes, list, tuple, dict, datetime, date, timedelta, Decimal"
    " or UUID, and no subclass of these"
)


def encode(value: object) -> bytes:
    """Return the bytes of a value. TypeError or ValueError if it has none."""
    packer = msgpack.Packer(default=_extend, strict_types=True, buf_size=_BUFFER_BYTES)
    data: bytes = packer.pack(value)
    return data


def decode(data: bytes) -> Any:
    """Return the value of some bytes. ValueError if they are malformed."""
    return msgpack.unpackb(
        data, ext_hook=_from_extension, list_hook=_from_array, strict_map_key=False
    )


def copy(value: object) -> Any:
    """Return a value as the receiver of its bytes would get it."""
    return decode(encode(value))


def _extend(value: object) -> object:
    """Return a value that MessagePack lacks in a form that it has."""
    if type(value) is tuple:
        return [_TUPLE_MARK, *value]
    if isinstance(value, set | frozenset):
        raise TypeError(
            "eraft cannot encode a set, because its order differs between processes:"
            " use a sorted list, or the keys of a dict"
        )
    extension = _EXTENSIONS.get(type(value))
    if extension is None:
        raise TypeError(f"eraft cannot encode a {type(value).__name__}: use {_SUPPORTED}")
    return msgpack.ExtType(extension.code, extension.to_bytes(value))


def _from_extension(code: int, data: bytes) -> object:
    if code == _TUPLE_MARK.code:
        return _TUPLE_MARK
    if code not in _BY_CODE:
        raise ValueError(f"eraft knows no extension type {code} of MessagePack")
    return _BY_CODE[code].from_bytes(data)


def _from_array(items: list[Any]) -> object:
    return tuple(items[1:]) if items and items[0] is _TUPLE_MARK else items
