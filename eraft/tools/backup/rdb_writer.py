"""The writer of an export as an RDB file, which Redis and Valkey load at their start.

`export.py` feeds it the commands of a backup, in which a collection is a series of *pieces*.
"""

from __future__ import annotations

import shutil
import struct
from collections.abc import Iterable, Iterator
from tempfile import SpooledTemporaryFile
from typing import IO, BinaryIO, Final, NamedTuple

from eraft import limits
from eraft._impl import bulk_ops
from eraft.databases import STANDALONE
from eraft.quoting import shown
from eraft.shardkv.rdb import dump_collections, dump_streams
from eraft.shardkv.rdb.dump_format import encode, encode_length
from eraft.shardkv.types import pieces, row_commands
from eraft.shardkv.types.elements import ENTRY, Element
from eraft.shardkv.types.pieces import Piece
from eraft.shardkv.types.value_types import PAGED_STRING, STREAM, Command
from eraft.tools.backup.redis_commands import untagged
from eraft.tools.failures import CommandFailed

_LIBRARY = b"\xf5"
_EXPIRY_MS = b"\xfc"
_SELECT = b"\xfe"
_END = b"\xff"
_STRING = b"\0"
_TIME: Final = struct.Struct("<q")
_SIZE: Final = struct.Struct("<I")
_IN_MEMORY_BYTES: Final = 4 * limits.MIB
_AMBIGUOUS_BYTES: Final = (2**14 - 6, 2**21 - 6)
"""The lengths of stream values that Redis 7 and later servers encode differently in a listpack."""


class Dialect(NamedTuple):
    """What a server loads."""

    header: bytes
    expiring_hash: int
    """The type of a hash whose fields expire, 0 if there is none."""
    as_redis_7: bool
    """See `dump_blocks.listpack`."""


DIALECTS: Final = {
    "7.0": Dialect(b"REDIS0010", 0, as_redis_7=True),
    "7.4": Dialect(b"REDIS0012", 24, as_redis_7=True),
    "8": Dialect(b"REDIS0012", 24, as_redis_7=False),
    "valkey-9": Dialect(b"VALKEY080", 22, as_redis_7=False),
}
_OF_VALKEY: Final = 22
"""Valkey's RDB type of a hash whose fields expire."""


class RdbWriter:
    """Turns the commands of a backup, in their order, into the records of an RDB file.

    A collection's record begins with its length and its expiry time, which only its last piece
    tells. So the earlier pieces wait, in a temporary file if they are large.
    """

    def __init__(self, file: BinaryIO, mode: str, dialect: Dialect) -> None:
        self.ambiguous: bytes | None = None
        """The key of a stream that only servers of this dialect will read correctly, or None."""
        self._file = file
        self._has_tags = mode == STANDALONE
        self._dialect = dialect
        self._crc = 0
        self._database = -1
        self._waiting: IO[bytes] = SpooledTemporaryFile(_IN_MEMORY_BYTES)  # noqa: SIM115
        self._has_times = False
        self.write(dialect.header)

    def close(self) -> None:
        """Release the temporary file."""
        self._waiting.close()

    def add(self, commands: bytes) -> None:
        """Write whole commands; ProtocolError if this program cannot read one."""
        for args in row_commands.split(commands):
            database = untagged(args) if self._has_tags else 0
            if database != self._database:
                self._database = database
                self.write(_SELECT + encode_length(database))
            if args[0] == pieces.FILL:
                self._add_piece(args)
            else:
                key, value, expiry_ms = row_commands.string_of(args)
                self.write(_head(key, _STRING, expiry_ms) + encode(value))

    def finish(self, libraries: Iterable[bytes]) -> None:
        """Write the libraries of functions, and the end."""
        self.write(b"".join(_LIBRARY + encode(it) for it in libraries) + _END)
        self._file.write(self._crc.to_bytes(8, "little"))

    def write(self, data: bytes) -> None:
        """Write a part of the file."""
        self._crc = bulk_ops.crc64(data, self._crc)
        self._file.write(data)

    def _add_piece(self, args: Command) -> None:
        piece = Piece.read(args)
        # Whether any piece of this hash so far has a field that expires. Offset 0 begins a new key.
        self._has_times = piece.has_times or (self._has_times and bool(piece.offset))
        if piece.end == pieces.MORE:
            data = row_commands.encode(args)
            self._waiting.write(_SIZE.pack(len(data)) + data)
            return
        if piece.type is STREAM:
            self._write_stream(piece)
        elif piece.type is PAGED_STRING:
            self._write_string(piece)
        else:
            self._write_collection(piece)
        self._waiting.seek(0)
        self._waiting.truncate()

    def _pieces(self, last: Piece) -> Iterator[Piece]:
        """Yield all pieces of the present collection: those that wait, and then the last one."""
        self._waiting.seek(0)
        while size := self._waiting.read(_SIZE.size):
            yield Piece.read(next(row_commands.split(self._waiting.read(*_SIZE.unpack(size)))))
        yield last

    def _write_collection(self, last: Piece) -> None:
        kind = dump_collections.WRITTEN[last.type]
        before = b""
        element_of = dump_collections.encoder_of(last.type)
        if self._has_times:
            kind = self._dialect.expiring_hash
            if not kind:
                raise CommandFailed(
                    f"the hash {shown(last.key)} has fields that expire, which Redis 7.0 lacks:"
                    " give --for 7.4, --for 8 or --for valkey-9"
                )
            # Redis's record begins with a base time, and stores each field's time as time - base +
            # 1. With a base of 1, the times are stored as they are.
            before = b"" if kind == _OF_VALKEY else _TIME.pack(1)
            element_of = _valkey_field if kind == _OF_VALKEY else _redis_field
        count = last.offset + sum(1 for _ in last.elements())
        self.write(_head(last.key, bytes((kind,)), last.time_ms) + before + encode_length(count))
        for piece in self._pieces(last):
            self.write(b"".join(map(element_of, piece.elements())))

    def _write_string(self, last: Piece) -> None:
        """Write a large string.

        Its elements are parts with their offsets, and zeros fill the gaps.
        """
        *_, (offset, part) = last.elements()
        self.write(_head(last.key, _STRING, last.time_ms) + encode_length(int(offset) + len(part)))
        written = 0
        for offset, part in self._elements(last):
            for start in range(written, int(offset), limits.MIB):
                self.write(bytes(min(limits.MIB, int(offset) - start)))
            self.write(part)
            written = int(offset) + len(part)

    def _write_stream(self, last: Piece) -> None:
        """Write a stream. Its listpacks wait in a temporary file, as their number comes first."""
        count = 0
        with SpooledTemporaryFile(_IN_MEMORY_BYTES) as nodes:

            def on_node(node: bytes) -> None:
                nonlocal count
                count += 1
                nodes.write(node)

            rest = dump_streams.write_nodes(self._elements(last), self._dialect.as_redis_7, on_node)
            kind = bytes((dump_collections.WRITTEN[STREAM],))
            self.write(_head(last.key, kind, last.time_ms) + encode_length(count))
            nodes.seek(0)
            shutil.copyfileobj(nodes, self)
        self.write(b"".join(rest))

    def _elements(self, last: Piece) -> Iterator[Element]:
        """Yield the elements of all pieces, and set `ambiguous` if a stream entry calls for it."""
        for piece in self._pieces(last):
            for element in piece.elements():
                if element[0] == ENTRY and any(len(it) in _AMBIGUOUS_BYTES for it in element):
                    self.ambiguous = last.key
                yield element


def _head(key: bytes, kind: bytes, expiry_ms: int) -> bytes:
    return (_EXPIRY_MS + _TIME.pack(expiry_ms) if expiry_ms else b"") + kind + encode(key)


def _redis_field(element: Element) -> bytes:
    return encode_length(int(element[2]) if element[2:] else 0) + b"".join(map(encode, element[:2]))


def _valkey_field(element: Element) -> bytes:
    return b"".join(map(encode, element[:2])) + _TIME.pack(int(element[2]) if element[2:] else -1)
