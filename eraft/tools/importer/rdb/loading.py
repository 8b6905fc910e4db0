"""Import of an RDB file, which is read to its end before its first key is sent.

A record is either a key, or the code of a library of functions as `bytes`. A `Shard` collects signs
that the file is from only one master of a Redis Cluster. A `Cutter` cuts a collection into pieces
that each fit one command.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import BinaryIO

from eraft.errors import ProtocolError
from eraft.shardkv.types.pieces import Cutter
from eraft.tools.backup.command_reader import Damaged
from eraft.tools.failures import restated
from eraft.tools.importer.destination import Destination
from eraft.tools.importer.left_behind import Unsupported
from eraft.tools.importer.rdb import records
from eraft.tools.importer.rdb.file_reader import FileReader
from eraft.tools.importer.soundness.shards import Shard
from eraft.tools.terminal.progress_bar import ProgressBar


def load(
    file: BinaryIO, name: str, destination: Destination, shard: Shard | None = None
) -> ProgressBar:
    """Load a file that can seek, once it is known to be readable; Damaged if it is not."""
    layout = verify(file, name)
    checking = ProgressBar("check", len(layout.span))
    # This pass drops the records. It only shows that all of them can be read.
    _read(file, name, layout, destination, checking, lambda _: None)
    if not layout.has_checksum:
        checking.say(f"{name} has no checksum (rdbchecksum no), so a damaged value goes unnoticed")
    bar = ProgressBar("import", len(layout.span))
    load_records(file, name, layout, destination, bar, shard)
    return bar


def verify(file: BinaryIO, name: str) -> records.Layout:
    """Check the header and the checksum; Damaged if one is wrong."""
    with restated(ProtocolError, Damaged, name):
        return records.verify(file)


def load_records(
    file: BinaryIO,
    name: str,
    layout: records.Layout,
    destination: Destination,
    bar: ProgressBar,
    shard: Shard | None = None,
) -> dict[bytes, bytes]:
    """Load the records as they are read; return the fields that describe the file."""
    fields = _read(file, name, layout, destination, bar, lambda it: _add(it, destination, shard))
    if shard is not None:
        shard.add_fields(fields)
    destination.flush()
    return fields


def _read(
    file: BinaryIO,
    name: str,
    layout: records.Layout,
    destination: Destination,
    bar: ProgressBar,
    on_record: Callable[[records.Key | bytes], None],
) -> dict[bytes, bytes]:
    reader = FileReader(file, layout.span, destination.max_value_bytes)
    reader.on_progress = bar.add
    reader.notes = destination.left.notes
    try:
        for record in records.read(reader, layout.magic):
            on_record(record)
    except ProtocolError as error:
        raise Damaged(f"{name}: byte {reader.offset}: {error}") from None
    bar.add(reader.pos)
    return reader.fields


def _add(record: records.Key | bytes, destination: Destination, shard: Shard | None) -> None:
    if isinstance(record, bytes):
        destination.add_library(record)
        return
    if shard is not None:
        shard.add_key(record.name)
    destination.select(record.database)
    # The key's database may not be imported. Then this one key may count as left behind.
    if not destination.admit(1):
        return
    if record.type is None:
        _add_string(record, destination)
    else:
        cutter = Cutter(record.name, record.type)
        destination.add_collection(cutter, record.elements, lambda: cutter.finish(record.expiry_ms))


def _add_string(key: records.Key, destination: Destination) -> None:
    try:
        ((value,),) = key.elements
    except Unsupported as error:
        destination.leave(key.name, error.reason)
        return
    destination.add_string(key.name, value, key.expiry_ms)
