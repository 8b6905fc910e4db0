"""The source's side of a move: it reads the rows that the target group copies, a page at a time.

`node/moves/move_source.py` calls `read` for each request of the target. A *page* here is one such
answer, not a page of a tree. The first *pass* reads all rows of the buckets. Each later pass reads
only the rows with a *dirty mark*, a row that holds the index of their last change.

DATA rows hold the keys of clients. The rows of the other kinds that move with a bucket hold pages
of trees, idempotency tokens, the replies to relayed batches, and tickets. The source serves the
buckets during all passes but the last, for which it *freezes* them.
"""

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
"""A cursor that is not at a DATA row begins with this bit and the kind of its row. A cursor at a
DATA row begins with the bucket, whose first byte never has this bit."""
_SKIPPED_PER_ROW = 8
"""The number of old dirty marks that cost as much as a row."""
PAUSES_PER_PAGE = 3
"""A page ends after this many pauses of a scan among tombstones. It does not end at the first,
because each page costs a round trip, also while the buckets are frozen."""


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

    The replica's rows have to be written to the store before every page: only then does each change
    up to the applied index have its dirty mark. Marks that the other group no longer needs are
    deleted here. Otherwise they would slow down the last pass, while nobody serves the buckets.

    Args:
        rows: The rows of the group that has the buckets.
        clock_ms: The time of that group.
        run: The buckets.
        copied: Whether the first pass is complete. Then only changed rows are read.
        upto: The other group has all changes up to this index, according to its applied log.
        cursor: The last row before this page, as `_cursor` encodes it; empty at the start of a
            pass. DATA rows come first, and then the other kinds.
        limit_bytes: The size at which a page ends.
        limit_rows: The number of rows at which a page ends.
    """
    found: list[Command] = []
    cursors: list[bytes] = []
    size_bytes = skipped = pauses = 0
    first, after = _read_cursor(cursor)
    # `DIRTY_MARKS` maps each kind of row that moves to the kind of its marks, in ascending order.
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
            # This is no row. The scan has crossed many deleted rows, and offers to pause at `key`.
            if value is None:
                pauses += 1
                # The next page begins behind the cursor, and must not miss a row at `key`. So the
                # cursor is `key` without its last byte. If that is not beyond `start`, the next
                # page would make no progress, and this one goes on.
                if pauses < PAUSES_PER_PAGE or key[:-1] <= start:
                    continue
                scan.close()
                return Page(found, cursors, _cursor(kind, name[:-1]), last=False)
            start = key
            cursor = _cursor(kind, name)
            # A mark up to `upto` stands for a change that the target has already.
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
