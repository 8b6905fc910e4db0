"""A parser of RESP2 and RESP3, for the clients of counted loads and for the recording proxy."""

from __future__ import annotations

from typing import Any

from eraft.tools.cluster_client import admin


class Incomplete(Exception):
    """The data end in the middle of a value."""


def parse(data: bytes, offset: int = 0) -> tuple[Any, int]:
    """Return the value at an offset, and the offset behind it.

    An error is returned as a `Refused`. A map becomes a flat list, as in RESP2.
    """
    end = data.find(b"\r\n", offset)
    if end < 0:
        raise Incomplete
    kind, text = data[offset : offset + 1], data[offset + 1 : end]
    offset = end + 2
    match kind, text:
        case b"-", _:
            return admin.Refused(text.decode()), offset
        case (b"$" | b"*", b"-1") | (b"_", _):
            return None, offset
        case b"$" | b"=", _:
            return _parse_string(data, offset, int(text))
        case b"*" | b"~" | b">", _:
            return _parse_list(data, offset, int(text))
        case b"%", _:
            return _parse_list(data, offset, 2 * int(text))
    return text, offset


def _parse_string(data: bytes, offset: int, size: int) -> tuple[bytes, int]:
    end = offset + size
    if len(data) < end + 2:
        raise Incomplete
    return data[offset:end], end + 2


def _parse_list(data: bytes, offset: int, count: int) -> tuple[list[Any], int]:
    values = []
    for _ in range(count):
        value, offset = parse(data, offset)
        values.append(value)
    return values, offset


def parse_all(data: bytes) -> tuple[list[Any], bytes]:
    """Return the whole values in some data, and the rest."""
    values, offset = [], 0
    while True:
        try:
            value, offset = parse(data, offset)
        except Incomplete:
            return values, data[offset:]
        values.append(value)


def find_error(reply: Any) -> admin.Refused | None:
    """Return the first error in a reply, or among its elements."""
    if isinstance(reply, list):
        return next(filter(None, map(find_error, reply)), None)
    return reply if isinstance(reply, admin.Refused) else None
