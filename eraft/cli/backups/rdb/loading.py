"""Import of an RDB file, which is read to its end before its first key is sent."""

from __future__ import annotations

from collections.abc import Callable
from typing import BinaryIO

from eraft.cli.backups.command_reader import Damaged
from eraft.cli.backups.destination import Destination
from eraft.cli.backups.left_behind import Unsupported
from eraft.cli.backups.meter import Meter
from eraft.cli.backups.rdb import records
from eraft.cli.backups.rdb.file_reader import FileReader
from eraft.errors import ProtocolError
from eraft.shardkv.types.pieces import Cutter


def load(file: BinaryIO, name: str, destination: Destination) -> Meter:
    """Load a file that can seek; Damaged if it cannot be read."""
    try:
        layout = records.verify(file)
    except ProtocolError as error:
        raise Damaged(f"{name}: {error}") from None

    def read(step: str, on_record: Callable[[records.Key | bytes], None]) -> Meter:
        reader = FileReader(file, layout.span, destination.max_value_bytes)
        meter = Meter(step, len(layout.span))
        reader.on_progress, reader.notes = meter.add, destination.left.notes
        try:
            for record in records.read(reader, layout.magic):
                on_record(record)
        except ProtocolError as error:
            raise Damaged(f"{name}: byte {reader.offset}: {error}") from None
        meter.add(reader.pos)
        return meter

    checked = read("check", lambda _: None)
    if not layout.has_checksum:
        checked.say(f"{name} has no checksum (rdbchecksum no), so a damaged value goes unnoticed")
    meter = read("import", lambda record: _add(record, destination))
    destination.flush()
    return meter


def _add(record: records.Key | bytes, destination: Destination) -> None:
    if isinstance(record, bytes):
        destination.add_library(record)
        return
    destination.select(record.database)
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
