"""Reader of entries from the segments of the write-ahead log."""

import struct
from collections.abc import Iterator

from eraft import limits
from eraft._impl import entry_log
from eraft._impl import wal as codec
from eraft.errors import LogCorrupt
from eraft.storage.index import GroupIndex
from eraft.storage.items import Item
from eraft.storage.segments import Segment
from eraft.storage.wal_tail import Row

WINDOW_BYTES = 128 * limits.KIB

_LENGTH = struct.Struct("<8xI")


def read_entries(
    segments: dict[int, Segment],
    index: GroupIndex,
    first_index: int,
    last_index: int,
    limit_bytes: int,
) -> tuple[bytes, int]:
    """Return encoded entries from `first_index` on, and the index of the last one.

    Return entries up to `last_index` that have at most `limit_bytes` together, but at least one
    entry.

    Raises:
        LogCompacted: `first_index` is at or below the log's base.
        LogCorrupt: a record can no longer be read.
        OSError: the disk cannot be read.
    """
    parts: list[bytes] = []
    size = 0
    next_index = first_index
    while next_index <= last_index:
        row = index.find(next_index)
        last = min(row.last_index, last_index)
        entries = _read_row(segments[row.sequence], index.state.gid, row, last)
        blob, end = entries.slice(next_index, last, max(limit_bytes - size, 0))
        if parts and size + len(blob) > limit_bytes:
            break
        parts.append(blob)
        size += len(blob)
        next_index = end + 1
        if end < last:
            break
    return b"".join(parts), next_index - 1


def _read_row(segment: Segment, gid: int, row: Row, last_index: int) -> entry_log.EntryLog:
    """Return the entries of one row of the index, at least up to `last_index`.

    Entries of an item beyond the row's last entry are superseded.
    """
    entries = entry_log.EntryLog(row.first_index - 1)
    skip = row.item
    row_kind = None
    for items in _records(segment, row.offset):
        for item_gid, kind, item_first, payload in items[skip:]:
            row_kind = row_kind or kind
            if item_gid == gid and kind == row_kind:
                entries.extend(item_first, payload)
                if entries.last_index >= last_index:
                    return entries
        skip = 0
    raise LogCorrupt(
        f"log segment {segment.file.name}: entries {row.first_index}..{last_index} of group {gid} "
        f"were written from offset {row.offset} on, but end at {entries.last_index}"
    )


def _records(segment: Segment, offset: int) -> Iterator[list[Item]]:
    """Yield the items of each record from `offset` on, up to the first invalid record."""
    window = segment.file.pread(WINDOW_BYTES, offset)
    start = 0
    while True:
        status, _, _, items, end = codec.scan(window, start, segment.salt, segment.sequence)
        if status == codec.VALID:
            yield items
            start = end
            continue
        if start == 0:
            window = _whole_record(segment, offset, window)
            if not window:
                return
        else:
            offset += start
            start = 0
            window = segment.file.pread(WINDOW_BYTES, offset)


def _whole_record(segment: Segment, offset: int, window: bytes) -> bytes:
    """Return the record at `offset` if it is larger than the window, otherwise nothing."""
    if len(window) < codec.RECORD_HEADER_BYTES:
        return b""
    size: int = codec.RECORD_HEADER_BYTES + _LENGTH.unpack_from(window)[0]
    if not len(window) < size <= segment.size_bytes - offset:
        return b""
    return segment.file.pread(size, offset)
