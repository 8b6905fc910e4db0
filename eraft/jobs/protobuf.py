"""A reader of Protocol Buffers, as far as the messages of Asynq need one."""

from __future__ import annotations

from typing import Final

_MAX_FIELDS: Final = 256
"""Only so many fields of a message are read, so that no message can hold up a node."""
_MAX_VARINT_BYTES: Final = 10

# The wire types that are read.
_VARINT: Final = 0
_WITH_LENGTH: Final = 2


def fields(message: bytes) -> dict[int, int | bytes]:
    """Return the numbers and strings of a message by their field numbers; ValueError."""
    found: dict[int, int | bytes] = {}
    offset = 0
    for _ in range(_MAX_FIELDS):
        if offset >= len(message):
            break
        tag, offset = _varint(message, offset)
        number, wire_type = divmod(tag, 8)
        value, offset = _varint(message, offset)
        if wire_type == _VARINT:
            found[number] = value
        elif wire_type == _WITH_LENGTH:
            found[number] = message[offset : offset + value]
            offset += value
        else:
            raise ValueError(f"field {number} has the wire type {wire_type}")
    return found


def _varint(message: bytes, offset: int) -> tuple[int, int]:
    """Return the number at an offset, and its end. Each byte has seven bits, the lowest first."""
    value = 0
    for index, byte in enumerate(message[offset : offset + _MAX_VARINT_BYTES]):
        value |= (byte & 0x7F) << (7 * index)
        if byte < 0x80:
            return value, offset + index + 1
    raise ValueError(f"the number at offset {offset} has no end")
