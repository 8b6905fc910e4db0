"""Fuzz target for the write-ahead log: a segment's records, and the index of their items."""

import struct
from collections.abc import Callable
from types import ModuleType
from typing import Any, Final
from zlib import crc32

from eraft._core.log import wal as compiled
from eraft._pure.log import wal as pure
from eraft._pure.log.entry_log import encode_entry
from tests.fuzz.inputs import Target, steps
from tests.fuzz.oracle import invoke, same
from tests.fuzz.twins import both

_CODECS: Final = compiled, pure
_TAILS: Final = both("eraft.storage.wal_tail")
_SALT: Final = 0x0123_4567
"""Below 2**32, a salt is also the start value of the checksums."""
_SEQUENCE: Final = 5


def _sealed(argument: bytes, extra_bytes: int = 0) -> bytes:
    """Return a record with valid checksums. The argument is its item count (u32) and its body."""
    count, body = int.from_bytes(argument[:4], "little"), argument[4:]
    fields = crc32(body, _SALT), len(body) + extra_bytes, count, _SEQUENCE, 2, 1, _SALT
    header = struct.pack("<IIIQQQQ", *fields)
    padding = bytes(-len(body) % pure.RECORD_ALIGN_BYTES)
    return crc32(header, _SALT).to_bytes(4, "little") + header + body + padding


_PARTS: Final[dict[bytes, Callable[[bytes], bytes]]] = {
    b"r": lambda data: data,
    b"v": _sealed,
    b"l": lambda argument: _sealed(argument[1:], sum(argument[:1])),
    b"t": lambda argument: _sealed(argument[1:])[: sum(argument[:1])],
}
"""The bytes of a step: raw, or a record that is valid, has too large a length, or is torn."""


def check(data: bytes) -> None:
    segment = b"".join(part(argument) for part, argument in steps(data, _PARTS))
    offset = 0
    while offset <= len(segment):
        status, position, durable, items, end = same(
            _CODECS, invoke, "scan", segment, offset, _SALT, _SEQUENCE
        )
        if status == pure.VALID:
            record = same(
                _CODECS, invoke, "encode_record", _SALT, _SEQUENCE, position, durable, items
            )
            assert same(_CODECS, invoke, "record_size", items) == len(record) == end - offset
            same(_TAILS, _index, items, offset, errors=("ProtocolError",))
        offset = max(end, offset + pure.RECORD_ALIGN_BYTES)


def _index(wal_tail: ModuleType, items: list[Any], offset: int) -> Any:
    end, row = wal_tail.LogEnd(3, b""), wal_tail.Row(1, 3, _SEQUENCE, 0, 0, 60, False)
    end.rows.append(row)
    count = wal_tail.continue_logs({1: end}, items, 0, _SEQUENCE, offset)
    return count, end.last_index, end.hard_state_payload, row.last_index, row.size_bytes


def _argument(*items: tuple[int, int, int, bytes]) -> bytes:
    body = b"".join(struct.pack("<IBQI", *item[:3], len(item[3])) + item[3] for item in items)
    return len(items).to_bytes(4, "little") + body


_ENTRIES: Final = 1, pure.ENTRIES, 4, encode_entry(1, 0, b"payload") + encode_entry(2, 1, b"")
_HARD_STATE: Final = 1, pure.HARD_STATE, 0, bytes(24)

TARGET: Final = Target(
    check,
    [
        b"|~v" + _argument(_ENTRIES, _HARD_STATE) + b"|~r" + bytes(48),
        b"|~v"
        + _argument(_HARD_STATE, (2, pure.NODE, 0, b"{}"))
        + b"|~t\x40"
        + _argument(_ENTRIES),
        b"|~l\x01" + _argument(_ENTRIES) + b"|~v" + _argument(),
    ],
)
