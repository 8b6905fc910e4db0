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
from eraft.errors import ProtocolError
from eraft.quoting import shown
from eraft.shardkv.errors import CommandError
from eraft.shardkv.types.elements import Element
from eraft.shardkv.types.value_types import TreeType
from eraft.tools.importer.left_behind import Unsupported
from eraft.tools.importer.rdb import values
from eraft.tools.importer.rdb.file_reader import FileReader

MAGIC_WORDS: Final = tuple(values.ENCODINGS)
_HEADER_BYTES: Final = 9
_OLDEST_VERSION: Final = 5
"""Earlier ones end without a checksum."""
_CRC_BYTES: Final = 8
END_BYTES: Final = 1 + _CRC_BYTES
FIELDS_BYTES: Final = 256
"""The fields that describe a file end before this offset."""
PREAMBLE: Final = b"\xfa\x0caof-preamble\xc0\x01"
BASE: Final = b"\xfa\x08aof-base\xc0\x01"
"""The fields that say that commands follow: in the same file, or from Redis 7 on in others."""
SLOT_INFO: Final = b"slot-info"
"""A field of Valkey in cluster mode. Redis has an opcode for it, which sets this field too."""
_CREATED: Final = re.compile(rb"\xfa\x05ctime(?:\xc2(.{4})|\x0a(\d{10}))", re.DOTALL)
"""From 2038 on, the time is too large for an integer, and is written as text."""
LOAD_IT: Final = "load it into a redis-server, then run: eraft import redis://HOST:PORT"
_SYNC_MARK_BYTES: Final = 40
_SYNC_MARK: Final = re.compile(rb"[0-9a-f]{%d}" % _SYNC_MARK_BYTES)
"""`redis-cli --rdb -` leaves the end mark of the replication protocol behind the file."""

_LIBRARY = 245
_MODULE_DATA = 247
_FIELD = 250
_EXPIRY_MS = 252
_EXPIRY_S = 253
_SLOT_SIZES = 244
_SELECT = 254
_END = 255
_SKIPPED: Final[dict[int, Callable[[FileReader], object]]] = {
    248: FileReader.length,  # the idle time of the next key
    249: lambda reader: reader.take(1),  # its frequency of use
    251: partial(values.skip_lengths, 2),  # the sizes of a database
}


class Layout(NamedTuple):
    """The frame of a file."""

    magic: bytes
    span: range
    """The offsets of the records and of the byte that ends them."""
    has_checksum: bool

    @property
    def end(self) -> int:
        """The offset behind the checksum."""
        return self.span.stop + _CRC_BYTES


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


def is_rdb(head: bytes) -> bool:
    """Return whether the first bytes of a file, however few, are those of an RDB file."""
    word = head[:_HEADER_BYTES].rstrip(b"0123456789")
    return word in MAGIC_WORDS or (bool(head) and any(it.startswith(head) for it in MAGIC_WORDS))


def is_end(tail: bytes) -> bool:
    """Return whether the last END_BYTES of a file can be those of an RDB file."""
    return tail[0] == _END


def created_s(head: bytes) -> int:
    """Return the time of the snapshot that a file begins with, 0 if there is none."""
    found = _CREATED.search(head) if is_rdb(head) else None
    if found is None:
        return 0
    return int.from_bytes(found[1], "little") if found[1] else int(found[2])


def verify(file: BinaryIO) -> Layout:
    """Check the header and the checksum of a file."""
    end = file.seek(0, os.SEEK_END)
    file.seek(max(end - _SYNC_MARK_BYTES, 0))
    end -= _CRC_BYTES + (_SYNC_MARK_BYTES if _SYNC_MARK.fullmatch(file.read()) else 0)
    return _verify(file, _magic_of(file), end)


def verify_preamble(file: BinaryIO, on_progress: Callable[[int], None]) -> Layout:
    """Check the RDB part of an append-only file. Only its records tell where it ends."""
    magic = _magic_of(file)
    span = range(_HEADER_BYTES, file.seek(0, os.SEEK_END))
    reader = FileReader(file, span, limits.LARGEST_VALUE_BYTES)
    reader.on_progress = on_progress
    try:
        for _ in _read(reader, magic):
            pass
    except ProtocolError as error:
        raise ProtocolError(f"byte {reader.offset}: {error}") from None
    return _verify(file, magic, reader.offset)


def _magic_of(file: BinaryIO) -> bytes:
    file.seek(0)
    head = file.read(FIELDS_BYTES)
    magic = head[:_HEADER_BYTES].rstrip(b"0123456789")
    if magic not in MAGIC_WORDS:
        raise ProtocolError(
            f"this is not an RDB file: it begins with {shown(head[:_HEADER_BYTES])}"
        )
    if len(head) > _HEADER_BYTES and int(head[len(magic) : _HEADER_BYTES]) < _OLDEST_VERSION:
        raise ProtocolError(f"this file is from a Redis older than 2.6: {LOAD_IT}")
    return magic


def _verify(file: BinaryIO, magic: bytes, end: int) -> Layout:
    file.seek(0)
    crc = 0
    chunk = b""
    for start in range(0, end, limits.RDB_WINDOW_BYTES):
        chunk = file.read(min(limits.RDB_WINDOW_BYTES, end - start))
        crc = bulk_ops.crc64(chunk, crc)
    written = int.from_bytes(file.read(_CRC_BYTES), "little")  # 0 with `rdbchecksum no`
    if end <= _HEADER_BYTES or chunk[-1:] != bytes((_END,)) or written not in (crc, 0):
        raise ProtocolError(
            "its checksum is wrong, so it is truncated or damaged: copy it again, or make a new"
            " one with `redis-cli --rdb FILE`"
        )
    return Layout(magic, range(_HEADER_BYTES, end), bool(written))


def read(reader: FileReader, magic: bytes) -> Iterator[Key | bytes]:
    """Yield the keys, and the code of each library of functions."""
    yield from _read(reader, magic)
    if reader.left_bytes:
        raise ProtocolError("there is unexpected data after the last record")


def _read(reader: FileReader, magic: bytes) -> Iterator[Key | bytes]:
    encodings = values.ENCODINGS[magic]
    database = 0
    expiry_ms = 0
    while (kind := reader.take(1)[0]) != _END:
        if encoding := encodings.get(kind):
            reader.unsupported = None
            name = reader.string(limits.RDB_BLOCK_BYTES)
            elements = _elements(reader, name, encoding)
            yield Key(database, name, expiry_ms, encoding.type, elements)
            # The caller may not have read the whole value, and the next record begins behind it.
            _skip(elements)
            expiry_ms = 0
        elif kind == _EXPIRY_MS:
            # The time must be at least 1, as 0 stands for a key that does not expire.
            expiry_ms = max(reader.integer(values.TIME_BYTES), 1)
        elif kind == _EXPIRY_S:
            expiry_ms = max(1000 * reader.integer(4), 1)
        elif kind == _SELECT:
            database = reader.length()
        elif kind == _LIBRARY:
            yield reader.string(limits.RDB_BLOCK_BYTES)
        elif kind == _FIELD:
            field = reader.string()
            reader.fields[field] = reader.string()
        elif kind == _SLOT_SIZES:
            values.skip_lengths(3, reader)
            reader.fields[SLOT_INFO] = b""
        elif kind == _MODULE_DATA:
            module = values.skip_module_data(reader)
            reader.notes.add(f"the state of the module {module}: eraft has no modules")
        elif kind in _SKIPPED:
            _SKIPPED[kind](reader)
        else:
            raise ProtocolError(f"eraft cannot read records of type {kind}: {LOAD_IT}")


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
