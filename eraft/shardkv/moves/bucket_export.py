"""Reads the rows of buckets that another group copies, a page at a time."""

from typing import NamedTuple

from eraft.shardkv import batches, idempotency
from eraft.shardkv.ownership import Run
from eraft.shardkv.tickets import records
from eraft.shardkv.types import pages, row_commands
from eraft.shardkv.types.value_types import Command
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows

_NAME = 2 + 4
"""Offset of a client's key in the cursor of a DATA row: after bucket and hash."""
_OTHER_KIND = 0x40
"""No bucket begins with such a byte. So a cursor that does has the kind of its row there."""
_SKIPPED_PER_ROW = 8
"""The number of old dirty marks that cost as much as a row."""
PAUSES_PER_PAGE = 3
"""Of a scan among tombstones. Each page costs a round trip, also while the buckets are frozen."""


class Page(NamedTuple):
    """Some rows of a pass."""

    rows: list[Command]
    """The commands that copy them."""
    cursors: list[bytes]
    """The cursor behind each row."""
    until: bytes
    """The cursor of the next page."""
    last: bool
    """Whether the pass ends with this page."""


def read(
    rows: ReplicaRows,
    clock_ms: int,
    run: Run,
    *,
    copied: bool,
    upto: int,
    cursor: bytes,
    limit_bytes: int,
    limit_rows: int,
) -> Page:
    """Read the next page of a pass over buckets that are exported or frozen.

    The replica's rows have to be written to the store before every page: only then each change up
    to the applied index has its dirty mark. Marks that the other group needs no longer are deleted
    here. The last pass, while nobody serves the buckets, would take long if it met them again.

    Args:
        rows: The rows of the group that has the buckets.
        clock_ms: The time of that group.
        run: The buckets.
        copied: Whether the other group had all rows once; then only changed ones are read.
        upto: The other group has all changes up to this index, according to its applied log.
        cursor: Where the page begins: the last row before it, of a DATA row its key from the bucket
            on. These come first, and then the other kinds.
        limit_bytes: The size at which a page ends.
        limit_rows: The number of rows at which a page ends.
    """
    found: list[Command] = []
    cursors: list[bytes] = []
    size_bytes = skipped = pauses = 0
    first, after = _read_cursor(cursor)
    for kind in layout.DIRTY_MARKS:
        if kind < first:
            continue
        scanned = layout.DIRTY_MARKS[kind] if copied else kind
        start, end = layout.bucket_range(rows.generation, scanned, run.start, run.end)
        if kind == first and after:
            start = max(start, layout.prefix(rows.generation, scanned) + after + b"\0")
        scan = rows.sliced_scan(start, end)
        for key, value in scan:
            name = key[layout.PREFIX_BYTES :]
            if value is None:
                pauses += 1
                # The next page begins behind the cursor, and this key may have a row.
                if pauses < PAUSES_PER_PAGE or key[:-1] <= start:
                    continue
                scan.close()
                return Page(found, cursors, _cursor(kind, name[:-1]), last=False)
            start, cursor = key, _cursor(kind, name)
            if copied and int.from_bytes(value, "big") <= upto:
                rows.discard(key)
                skipped += 1
            else:
                row = rows.get(layout.prefix(rows.generation, kind) + name) if copied else value
                command = _command(kind, name, row, clock_ms)
                if command is None:
                    skipped += 1
                else:
                    found.append(command)
                    cursors.append(cursor)
                    size_bytes += len(name) + len(row or b"")
            if size_bytes >= limit_bytes or len(found) + skipped // _SKIPPED_PER_ROW >= limit_rows:
                scan.close()
                return Page(found, cursors, cursor, last=False)
        scan.close()
    return Page(found, cursors, cursor, last=True)


def _cursor(kind: int, name: bytes) -> bytes:
    return name if kind == layout.DATA else bytes((_OTHER_KIND | kind,)) + name


def _read_cursor(cursor: bytes) -> tuple[int, bytes]:
    """Return the kind of a cursor's row, and its key from the bucket on."""
    if cursor and cursor[0] & _OTHER_KIND:
        return cursor[0] ^ _OTHER_KIND, cursor[1:]
    return layout.DATA, cursor


def _command(kind: int, name: bytes, row: bytes | None, clock_ms: int) -> Command | None:
    """Return the command that copies a row, None if the other group does not need it."""
    if kind == layout.DATA:
        return row_commands.for_group(name[_NAME:], row)
    if kind in pages.KINDS:
        return pages.copy_command(kind, name, row)
    if kind in records.KINDS:
        return records.copy_command(kind, name, row)
    if kind == layout.BATCHES:
        return None if row is None else [batches.COPY, name, row]
    return idempotency.copy(name, row, clock_ms)
