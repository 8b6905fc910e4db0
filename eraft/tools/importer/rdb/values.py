"""The values in RDB files, by their type byte: those of RESTORE, and those that are skipped.

An `Encoding` reads a value as a series of *elements*, each a tuple of strings, such as a field and
its value. A value that eraft cannot hold is read too, to find the next record. Its reader yields
nothing, and sets `reader.unsupported`.
"""

from __future__ import annotations

import string
from collections.abc import Callable, Iterator, Mapping
from typing import Final, NamedTuple

from eraft import limits
from eraft.errors import ProtocolError
from eraft.shardkv.rdb import dump_collections
from eraft.shardkv.types.elements import Element
from eraft.shardkv.types.value_types import TreeType
from eraft.tools.importer.left_behind import of_type
from eraft.tools.importer.rdb.file_reader import FileReader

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
    yield (reader.string(limits.PAGED_STRING_BYTES),)


def _module(reader: FileReader) -> Iterator[Element]:
    reader.unsupported = of_type(skip_module_data(reader))
    return iter(())


def _array(reader: FileReader) -> Iterator[Element]:
    count = reader.length()
    has_cursor = reader.length()
    skip_lengths(has_cursor, reader)
    for _ in range(count):
        _index = reader.length()
        tag = reader.length()
        _skip_item(reader, _ARRAY_ITEMS, tag)
    reader.unsupported = of_type("array")
    return iter(())


def _restorable(encodings: Mapping[int, dump_collections.Encoding]) -> dict[int, Encoding]:
    return {number: Encoding(*it) for number, it in encodings.items()}


_SHARED: Final = {
    0: Encoding(None, _string),
    7: Encoding(None, _module),
    **_restorable(dump_collections.ENCODINGS),
}
ENCODINGS: Final = {
    b"REDIS": {**_SHARED, **_restorable(dump_collections.OF_REDIS), 28: Encoding(None, _array)},
    b"VALKEY": {**_SHARED, **_restorable(dump_collections.OF_VALKEY)},
}
"""By the magic word of the file. Before version 9, Valkey writes the files of Redis 7.2."""
