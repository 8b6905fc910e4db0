"""Compactions for deleted rows.

RocksDB compacts only as new data arrives. So deleted rows would keep their disk space, and slow
down scans, for as long as little else is written.

A *sweep* compacts all rows. Only after that RocksDB knows the garbage in its blob files. If those
have much of it, further sweeps copy their live values.
"""

from collections import deque
from collections.abc import Sequence
from math import inf
from typing import Any, Final, NamedTuple, TypeAlias

from eraft import limits

Piece: TypeAlias = tuple[bytes | None, bytes | None]
"""The first and the last key of a compaction, None for an open end."""

SHARE: Final = 1 / 4
"""Of garbage, from which a sweep is due. So a deletion costs a few rewritten rows."""
SHARE_IF_SHORT: Final = 1 / 32
"""The same while there is less free space than the database takes."""


class Usage(NamedTuple):
    """The disk space of a database."""

    tables: Sequence[dict[str, Any]]
    blob_bytes: int
    dead_blob_bytes: int
    free_bytes: int

    def total(self, field: str) -> int:
        """Return the sum of a number over the table files."""
        return sum(table[field] for table in self.tables)

    def is_much(self, garbage_bytes: float) -> bool:
        """Return whether so much garbage is worth a sweep."""
        size_bytes = self.total("size") + self.blob_bytes
        share = SHARE_IF_SHORT if self.free_bytes < size_bytes else SHARE
        return garbage_bytes >= max(share * size_bytes, limits.GARBAGE_BYTES)


class Garbage:
    """The estimate of the disk space of deleted rows, and the sweep that frees it."""

    def __init__(self, tables: Sequence[dict[str, Any]]) -> None:
        """`tables` are the files of the database when it is opened."""
        self.tombstones: int = sum(table["num_deletions"] for table in tables)
        """The number of deletions since the last sweep began."""
        self.requested = False
        """Whether an operator wants a sweep."""
        self.pieces: deque[Piece] = deque()
        """The rest of the sweep that is under way; the first piece may be running."""
        self.blob_share = 0.0
        """The share of the blob files, the oldest ones, whose live values this sweep copies."""
        self._dead_blob_bytes = inf
        """Before the last sweep that copied blobs: another one follows only if that has helped."""
        self._has_swept = False
        self._large_rows = 0
        self._max_large_rows = None if self.tombstones else 0
        """Since the last sweep began; None if it is not known."""

    def count_large_rows(self, count: int | None) -> None:
        """Note the number of large rows, None if it is unknown.

        A few of them may take more space than millions of others, so tombstones say too little.
        """
        self._large_rows = count or 0
        if count is None or self._max_large_rows is None:
            self._max_large_rows = None if self.tombstones else count
        else:
            self._max_large_rows = max(self._max_large_rows, count)

    @property
    def may_be_due(self) -> bool:
        """Whether `plan` has anything to look at."""
        return not self.pieces and bool(self.requested or self.tombstones or self._has_swept)

    def plan(self, usage: Usage, piece_bytes: int, usual_share: float) -> None:
        """Begin a sweep if one is due. Every compaction copies the `usual_share` of the blobs."""
        dead_bytes = usage.dead_blob_bytes
        has_dead_blobs = usage.is_much(dead_bytes) and dead_bytes < self._dead_blob_bytes
        copies_blobs = self.requested or (self._has_swept and has_dead_blobs)
        self._has_swept = copies_blobs or usage.is_much(self._estimate(usage))
        self._dead_blob_bytes = dead_bytes if copies_blobs and not self.requested else inf
        if not self._has_swept:
            return
        # Blob files are freed only at the end, so the copies need room until then.
        fits = usage.free_bytes / 2 / max(usage.blob_bytes - dead_bytes, 1)
        self.blob_share = min(1.0 if copies_blobs and usage.blob_bytes else usual_share, fits)
        self.pieces.extend(_pieces(usage, self.blob_share, piece_bytes))
        self.tombstones, self.requested = 0, False
        self._max_large_rows = self._large_rows

    def _estimate(self, usage: Usage) -> float:
        """Return the size of the deleted rows that no compaction has met yet."""
        in_tables = usage.total("num_deletions")
        tombstones = max(self.tombstones, in_tables)  # a sweep may have failed for lack of room
        of_rows = tombstones / max(usage.total("num_entries") - in_tables, tombstones, 1)
        most = self._max_large_rows
        of_blobs = of_rows if most is None else (most - self._large_rows) / max(most, 1)
        return of_rows * usage.total("size") + of_blobs * usage.blob_bytes


def _pieces(usage: Usage, blob_share: float, piece_bytes: int) -> list[Piece]:
    """Divide all keys into pieces for which about `piece_bytes` are copied."""
    weight = 1 + blob_share * usage.blob_bytes / max(usage.total("size"), 1)
    cuts: list[bytes] = []
    size_bytes = 0.0
    for table in sorted(usage.tables, key=lambda it: it["end_key"])[:-1]:
        size_bytes += weight * table["size"]
        if size_bytes >= piece_bytes and table["end_key"] not in cuts[-1:]:
            cuts.append(table["end_key"])
            size_bytes = 0.0
    return [*zip([None, *(it + b"\0" for it in cuts)], [*cuts, None], strict=True)]
