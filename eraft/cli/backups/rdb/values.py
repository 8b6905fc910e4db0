"""The values in RDB files, by their type byte.

Up to type 21 they are those of RESTORE (`eraft.shardkv.types.dump_collections`). From there on,
Redis and Valkey give the same numbers to different types.
"""

from __future__ import annotations

import string
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from itertools import islice
from typing import Final, NamedTuple

from eraft.cli.backups.left_behind import FIELD_TTLS, PRODUCER_IDS, of_type
from eraft.cli.backups.rdb.file_reader import FileReader
from eraft.errors import ProtocolError
from eraft.shardkv.types import dump_collections, dump_streams
from eraft.shardkv.types.dump_blocks import read_listpack
from eraft.shardkv.types.elements import Element
from eraft.shardkv.types.value_types import HASH, STREAM, TreeType

TIME_BYTES: Final = 8
_NAME_DIGITS: Final = string.ascii_uppercase + string.ascii_lowercase + string.digits + "-_"
"""The id of a module's type has 9 of these, 6 bits each, above a version of 10 bits."""

_Items = Mapping[int, Callable[[FileReader], object]]
"""How an item is read, by the tag before it."""
_MODULE_ITEMS: Final[_Items] = {
    1: FileReader.length,
    2: FileReader.length,
    3: lambda reader: reader.take(4),
    4: lambda reader: reader.take(8),
    5: FileReader.string,
}
_ARRAY_ITEMS: Final[_Items] = {
    0: FileReader.string,
    1: lambda reader: reader.take(8),
    2: lambda reader: reader.take(8),
    3: FileReader.string,
}


class Encoding(NamedTuple):
    """A type of values in a file."""

    type: TreeType | None
    """None for a string, which is one element, and for a type that eraft lacks."""
    read: Callable[[FileReader], Iterator[Element]]


def skip_lengths(count: int, reader: FileReader) -> None:
    """Skip numbers that mean nothing to eraft."""
    for _ in range(count):
        reader.length()


def skip_module_data(reader: FileReader) -> str:
    """Skip the data of a module; return the name of its type."""
    type_id = reader.length()
    while tag := reader.length():
        _skip_item(reader, _MODULE_ITEMS, tag)
    return "".join(_NAME_DIGITS[type_id >> shift & 63] for shift in range(58, 9, -6))


def _skip_item(reader: FileReader, items: _Items, tag: int) -> None:
    if tag not in items:
        raise ProtocolError(f"an item has the unknown tag {tag}")
    items[tag](reader)


def _string(reader: FileReader) -> Iterator[Element]:
    yield (reader.string(),)


def _module(reader: FileReader) -> Iterator[Element]:
    reader.unsupported = of_type(skip_module_data(reader))
    return iter(())


def _array(reader: FileReader) -> Iterator[Element]:
    count, has_cursor = reader.length(), reader.length()
    skip_lengths(has_cursor, reader)
    for _ in range(count):
        _index, tag = reader.length(), reader.length()
        _skip_item(reader, _ARRAY_ITEMS, tag)
    reader.unsupported = of_type("array")
    return iter(())


def _redis_hash(reader: FileReader) -> Iterator[Element]:
    """Yield a hash whose fields may expire. It keeps this encoding when none does any longer."""
    reader.take(TIME_BYTES)  # the earliest expiry time
    for _ in range(reader.length()):
        if reader.length():
            reader.unsupported = FIELD_TTLS
        yield reader.string(), reader.string()


def _redis_packed_hash(reader: FileReader) -> Iterator[Element]:
    reader.take(TIME_BYTES)
    items = reader.block(read_listpack)
    while triple := tuple(islice(items, 3)):
        if len(triple) < 3:
            raise ProtocolError("a field lacks its value or its expiry time")
        if triple[2] != b"0":
            reader.unsupported = FIELD_TTLS
        yield triple[:2]


def _valkey_hash(reader: FileReader) -> Iterator[Element]:
    for _ in range(reader.length()):
        yield reader.string(), reader.string()
        if reader.integer(TIME_BYTES) >= 0:
            reader.unsupported = FIELD_TTLS


def _stream_with_producers(version: int, reader: FileReader) -> Iterator[Element]:
    """Yield a stream, and skip the state of XADD IDMP behind it."""
    yield from dump_streams.read(version, reader)
    skip_lengths(2, reader)  # for how long ids are kept, and how many
    for _producer in range(reader.length()):
        reader.string()
        for _id in range(reader.length()):
            reader.string()
            skip_lengths(2, reader)  # the id of its entry
            reader.notes.add(PRODUCER_IDS)
    skip_lengths(2, reader)  # statistics


_SHARED: Final = {
    0: Encoding(None, _string),
    7: Encoding(None, _module),
    **{number: Encoding(*it) for number, it in dump_collections.ENCODINGS.items()},
}
ENCODINGS: Final = {
    b"REDIS": {
        **_SHARED,
        24: Encoding(HASH, _redis_hash),
        25: Encoding(HASH, _redis_packed_hash),
        26: Encoding(STREAM, partial(_stream_with_producers, 4)),
        27: Encoding(STREAM, partial(_stream_with_producers, 5)),
        28: Encoding(None, _array),
    },
    b"VALKEY": {**_SHARED, 22: Encoding(HASH, _valkey_hash)},
}
"""By the magic word of the file. Before version 9, Valkey writes the files of Redis 7.2."""
