"""Reader of entries from the segments of the write-ahead log.

`WriteAheadLog` calls `read_entries` for entries that are not in memory: when a replica starts, when
a follower is far behind, and when the log copies old entries. The log's index says in which record
a range of entries begins (a `Row`). The reader scans the records from there on, and skips the items
of other groups.

A record of the log is a list of *items*, and an item has entries or state of one group. A group's
*base* is the last entry that was compacted away.
"""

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
"""The size of one read from a segment. A larger record gets a read of its own."""

_LENGTH = struct.Struct("<8xI")
"""The length of a record's body, which follows the two checksums in its header."""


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
        # `slice` returns one entry even if that is above the limit. Only the first entry of the
        # whole result may exceed it.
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

    The result may go beyond the row's last entry. Such entries are superseded, and the caller must
    not use them.
    """
    entries = entry_log.EntryLog(row.first_index - 1)
    skip = row.item
    row_kind = None
    for items in _records(segment, row.offset):
        for item_gid, kind, item_first, payload in items[skip:]:
            # The first item tells whether the row has ENTRIES or a COPY. The group's items of other
            # kinds do not belong to this row.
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
        # The window has no whole record at `start`. If that is its beginning, the record is larger
        # than the window, or the segment has no more records. Otherwise the window may have cut the
        # record, so read again from there.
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
