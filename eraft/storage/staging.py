"""Staged writes: an overlay that is too large for a turn reaches the store in many batches.

The STAGED rows of the replica's generation are redo records, which keep that atomic:

1. Each slice of the overlay is written as one STAGED row.
2. One batch has the commit mark and the range deletions of the overlay.
3. For each slice, one batch has its rows and deletes its STAGED row. The last one deletes the mark.

A crash leaves a prefix of these batches. With the mark, the state is that of the store with the
remaining slices above it. Without the mark, slices are deleted and the entries are applied again.

`ReplicaRows.write_step` writes one batch in each call. The STAGED rows are, after their prefix:

    (nothing)    -> nothing: the commit mark
    u32 number   -> u32 count, an i32 size of each key and then of each row (-1: deleted), all keys,
                    all rows
"""

import struct
from collections.abc import Iterable, Iterator, Sequence
from itertools import accumulate, pairwise
from typing import NamedTuple, TypeAlias

from eraft import limits
from eraft.storage import rows as layout
from eraft.storage.key_ranges import Range
from eraft.storage.memory_store import MemoryStore
from eraft.storage.rocks import RocksStore

Rows: TypeAlias = dict[bytes, bytes | None]

_U32 = struct.Struct(">I")
_DELETED = -1


class Batch(NamedTuple):
    """The arguments of one write to the store."""

    rows: Rows
    ranges: Sequence[Range] = ()


class Staging:
    """The batches that are left of a staged write, at least one."""

    def __init__(self, batches: Iterator[Batch]) -> None:
        self._batches = batches
        self.batch = next(batches)
        """The batch to be written next."""

    def advance(self) -> bool:
        """Go on after `batch` was written; return False if it was the last one."""
        batch = next(self._batches, None)
        self.batch = batch or self.batch
        return batch is not None


def is_needed(rows: Rows, size_bytes: int) -> bool:
    """Return whether the rows are too many or too large for one batch.

    The largest row does not count, because staging could not divide it anyway.
    """
    return len(rows) >= limits.STAGED_ROWS or (
        size_bytes >= limits.STAGED_BYTES
        and size_bytes - max(map(len, filter(None, rows.values())), default=0)
        >= limits.STAGED_BYTES
    )


def cut(rows: Rows) -> Iterator[Rows]:
    """Yield the rows in slices, each for one batch."""
    part: Rows = {}
    size_bytes = 0
    for key, row in rows.items():
        if len(part) >= limits.SLICE_ROWS or size_bytes >= limits.SLICE_BYTES:
            yield part
            part = {}
            size_bytes = 0
        part[key] = row
        size_bytes += len(key) + len(row or b"")
    yield part


def begin(generation: int, slices: Iterable[Rows], ranges: Sequence[Range]) -> Staging:
    """Return the write that deletes the ranges, and then writes the slices in their order."""
    mark = layout.prefix(generation, layout.STAGED)

    def batches() -> Iterator[Batch]:
        staged: dict[bytes, Rows] = {}
        for number, part in enumerate(slices):
            key = mark + _U32.pack(number)
            staged[key] = part
            yield Batch({key: _encode(part)})
        yield Batch({mark: b""}, ranges)
        yield from _redo(mark, staged)

    return Staging(batches())


def recover(store: RocksStore | MemoryStore, generation: int) -> tuple[Rows, Staging | None]:
    """Return the committed rows that the store lacks, and the rest of an interrupted write."""
    mark, end = layout.kind_range(generation, layout.STAGED)
    found = dict(store.scan(mark, end))
    if not found:
        return {}, None
    # Without the commit mark the write never happened, and one batch deletes its slices.
    if found.pop(mark, None) is None:
        return {}, Staging(iter([Batch(dict.fromkeys(found))]))
    staged = {key: _decode(record) for key, record in found.items()}
    rows = {key: row for part in staged.values() for key, row in part.items()}
    return rows, Staging(_redo(mark, staged))


def _redo(mark: bytes, staged: dict[bytes, Rows]) -> Iterator[Batch]:
    """Yield the batches that follow the commit mark."""
    for key in list(staged):
        rows = staged.pop(key) | {key: None}
        yield Batch(rows if staged else rows | {mark: None})


def _encode(rows: Rows) -> bytes:
    sizes = [_DELETED if row is None else len(row) for row in rows.values()]
    head = struct.pack(f">I{2 * len(rows)}i", len(rows), *map(len, rows), *sizes)
    return b"".join((head, *rows, *filter(None, rows.values())))


def _decode(record: bytes) -> Rows:
    (count,) = _U32.unpack_from(record)
    sizes = struct.unpack_from(f">{2 * count}i", record, _U32.size)
    offsets = accumulate((max(size, 0) for size in sizes), initial=_U32.size * (1 + len(sizes)))
    fields = [record[start:end] for start, end in pairwise(offsets)]
    return {
        key: None if size == _DELETED else row
        for key, row, size in zip(fields[:count], fields[count:], sizes[count:], strict=True)
    }
