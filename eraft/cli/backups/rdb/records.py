"""The structure of an RDB file.

    file      magic word and version in 9 characters, records, u8 255, u64 CRC-64 of all before it
    record    u8 opcode and its data, or: u8 type, key, value

Later versions are read, as a type or an opcode never changes its meaning, and unknown ones are
refused. All functions raise ProtocolError for a file that cannot be read.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import BinaryIO, Final, NamedTuple

from eraft import limits
from eraft._impl import bulk_ops
from eraft.cli.backups.command_reader import APPEND_ONLY, LOAD_IT, shown
from eraft.cli.backups.left_behind import Unsupported
from eraft.cli.backups.rdb import values
from eraft.cli.backups.rdb.file_reader import FileReader
from eraft.errors import ProtocolError
from eraft.shardkv.errors import CommandError
from eraft.shardkv.types.elements import Element
from eraft.shardkv.types.value_types import TreeType

MAGIC_WORDS: Final = tuple(values.ENCODINGS)
_HEADER_BYTES: Final = 9
_OLDEST_VERSION: Final = 5
"""Earlier ones end without a checksum."""
_CRC_BYTES: Final = 8
_FIELDS_BYTES: Final = 256
"""The fields that describe a file end before this offset."""
_OF_APPEND_ONLY: Final = re.compile(rb"\xfa(\x0caof-preamble|\x08aof-base)\xc0\x01")
_SYNC_MARK_BYTES: Final = 40
_SYNC_MARK: Final = re.compile(rb"[0-9a-f]{%d}" % _SYNC_MARK_BYTES)
"""`redis-cli --rdb -` leaves the end mark of the replication protocol behind the file."""

_LIBRARY, _MODULE_DATA, _EXPIRY_MS, _EXPIRY_S, _SELECT, _END = 245, 247, 252, 253, 254, 255
_SKIPPED: Final[dict[int, Callable[[FileReader], object]]] = {
    244: partial(values.skip_lengths, 3),  # the sizes of a hash slot
    248: FileReader.length,  # the idle time of the next key
    249: lambda reader: reader.take(1),  # its frequency of use
    250: lambda reader: (reader.string(), reader.string()),  # a field that describes the file
    251: partial(values.skip_lengths, 2),  # the sizes of a database
}


class Layout(NamedTuple):
    """The frame of a file."""

    magic: bytes
    span: range
    """The offsets of the records and of the byte that ends them."""
    has_checksum: bool


class Key(NamedTuple):
    """A key whose value is yet to be read."""

    database: int
    name: bytes
    expiry_ms: int
    """0 for none."""
    type: TreeType | None
    """None for a string, and for a type that eraft lacks."""
    elements: Iterator[Element]
    """Valid until the next record. Raises Unsupported if eraft cannot hold the key."""


def verify(file: BinaryIO) -> Layout:
    """Check the header and the checksum of a file."""
    end = file.seek(0, os.SEEK_END)
    file.seek(max(end - _SYNC_MARK_BYTES, 0))
    end -= _CRC_BYTES + (_SYNC_MARK_BYTES if _SYNC_MARK.fullmatch(file.read()) else 0)
    file.seek(0)
    head = file.read(_FIELDS_BYTES)
    magic = head[:_HEADER_BYTES].rstrip(b"0123456789")
    if magic not in MAGIC_WORDS:
        raise ProtocolError(f"this is no RDB file: it begins with {head[:_HEADER_BYTES]!r}")
    if len(head) > _HEADER_BYTES and int(head[len(magic) : _HEADER_BYTES]) < _OLDEST_VERSION:
        raise ProtocolError(f"this file is of a Redis before 2.6: {LOAD_IT}")
    if _OF_APPEND_ONLY.search(head):
        raise ProtocolError(APPEND_ONLY)
    file.seek(0)
    crc, chunk = 0, b""
    for start in range(0, end, limits.RDB_WINDOW_BYTES):
        chunk = file.read(min(limits.RDB_WINDOW_BYTES, end - start))
        crc = bulk_ops.crc64(chunk, crc)
    written = int.from_bytes(file.read(_CRC_BYTES), "little")  # 0 with `rdbchecksum no`
    if end <= _HEADER_BYTES or chunk[-1:] != bytes((_END,)) or written not in (crc, 0):
        raise ProtocolError(
            "its checksum is wrong, so it is cut off or damaged: copy it again, or make a new one"
            " with `redis-cli --rdb FILE`"
        )
    return Layout(magic, range(_HEADER_BYTES, end), bool(written))


def read(reader: FileReader, magic: bytes) -> Iterator[Key | bytes]:
    """Yield the keys, and the code of each library of functions."""
    encodings, database, expiry_ms = values.ENCODINGS[magic], 0, 0
    while (kind := reader.take(1)[0]) != _END:
        if encoding := encodings.get(kind):
            reader.unsupported = None
            name = reader.string(limits.RDB_BLOCK_BYTES)
            elements = _elements(reader, name, encoding)
            yield Key(database, name, expiry_ms, encoding.type, elements)
            _skip(elements)
            expiry_ms = 0
        elif kind == _EXPIRY_MS:
            expiry_ms = max(reader.integer(values.TIME_BYTES), 1)
        elif kind == _EXPIRY_S:
            expiry_ms = max(1000 * reader.integer(4), 1)
        elif kind == _SELECT:
            database = reader.length()
        elif kind == _LIBRARY:
            yield reader.string(limits.RDB_BLOCK_BYTES)
        elif kind == _MODULE_DATA:
            module = values.skip_module_data(reader)
            reader.notes.add(f"the state of the module {module}: eraft has no modules")
        elif kind in _SKIPPED:
            _SKIPPED[kind](reader)
        else:
            raise ProtocolError(f"this program does not know records of type {kind}: {LOAD_IT}")
    if reader.left_bytes:
        raise ProtocolError("something follows the last record")


def _elements(reader: FileReader, key: bytes, encoding: values.Encoding) -> Iterator[Element]:
    try:
        for element in encoding.read(reader):
            if not reader.unsupported:
                yield element
    except (ProtocolError, CommandError) as error:
        why = ": ".join(reader.unsupported) if reader.unsupported else error
        raise ProtocolError(f"the key {shown(key)} cannot be read: {why}") from None
    if reader.unsupported:
        raise Unsupported(reader.unsupported)


def _skip(elements: Iterator[Element]) -> None:
    with suppress(Unsupported):
        for _ in elements:
            pass
