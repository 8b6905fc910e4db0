"""Compactions for deleted rows.

RocksDB compacts only as new data arrives. So deleted rows would keep their disk space, and slow
down scans, for as long as little else is written.

A *pass* compacts all rows. Only after that RocksDB knows the garbage in its blob files. If those
have much of it, further passes copy their live values.

Nobody knows the size of a row that is deleted or overwritten. So garbage is estimated from the
number of deletions, and by the worst case once the disk is nearly full.
"""

from collections.abc import Sequence
from math import inf
from typing import Any, Final, NamedTuple, TypeAlias

from eraft import limits

Piece: TypeAlias = tuple[bytes | None, bytes | None]
"""The first and the last key of a compaction, None for an open end."""

SHARE: Final = 1 / 4
"""The share of garbage from which a pass is due. So a deletion costs a few rewritten rows."""
SHARE_IF_SHORT: Final = 1 / 32
"""The share of garbage from which a pass is due while the database exceeds the free space."""


class Usage(NamedTuple):
    """The disk space of a database."""

    tables: Sequence[dict[str, Any]]
    blob_bytes: int
    dead_blob_bytes: int
    free_bytes: int
    is_urgent: bool = False
    """Whether the disk is so full that writes are refused, or soon will be."""

    def total(self, field: str) -> int:
        """Return the sum of a number over the table files."""
        return sum(table[field] for table in self.tables)

    def is_much(self, garbage_bytes: float) -> bool:
        """Return whether so much garbage is worth a pass."""
        size_bytes = self.total("size") + self.blob_bytes
        share = SHARE_IF_SHORT if self.free_bytes < size_bytes else SHARE
        return garbage_bytes >= max(share * size_bytes, limits.GARBAGE_BYTES)


class Garbage:
    """The estimate of the disk space of deleted rows, and the pass that frees it."""

    def __init__(self, tables: Sequence[dict[str, Any]], piece_bytes: int) -> None:
        """`tables` are the files of the database when it is opened."""
        self._piece_bytes = piece_bytes
        """About so much is copied for one piece."""
        self._weight = 1.0
        """The bytes that are copied for each byte of a table, blobs included."""
        self.tombstones: int = sum(table["num_deletions"] for table in tables)
        """The number of deletions since the last pass began."""
        self.changes = limits.COUNT_LIMIT
        """The number of all written rows since then. Those before the start are not known."""
        self.requested = False
        """Whether an operator wants a pass."""
        self.pieces: list[Piece] = []
        """The rest of the pass that is under way; the first piece may be running."""
        self.blob_share = 0.0
        """The share of the blob files, the oldest ones, whose live values this pass copies."""
        self._dead_blob_bytes = inf
        """Before the last pass that copied blobs: another one follows only if that has helped."""
        self._has_compacted = False
        self._large_rows = 0
        self._max_large_rows = None if self.tombstones else 0
        """Since the last pass began; None if it is not known."""

    def count_large_rows(self, count: int | None) -> None:
        """Note the number of large rows, None if it is unknown.

        A few of them may take more space than millions of others, so tombstones say too little.
        """
        self._large_rows = count or 0
        if count is None or self._max_large_rows is None:
            self._max_large_rows = None if self.tombstones else count
        else:
            self._max_large_rows = max(self._max_large_rows, count)

    def may_be_due(self, is_urgent: bool) -> bool:
        """Return whether `plan` has anything to look at."""
        rows = self.changes if is_urgent else self.tombstones
        return not self.pieces and bool(self.requested or rows or self._has_compacted)

    def plan(self, usage: Usage, usual_share: float) -> None:
        """Begin a pass if one is due. Every compaction copies the `usual_share` of the blobs."""
        dead_bytes = usage.dead_blob_bytes
        has_dead_blobs = usage.is_much(dead_bytes) and dead_bytes < self._dead_blob_bytes
        copies_blobs = self.requested or (self._has_compacted and has_dead_blobs)
        self._has_compacted = copies_blobs or self._may_have_much(usage)
        self._dead_blob_bytes = dead_bytes if copies_blobs and not self.requested else inf
        if not self._has_compacted:
            return
        # Blob files are freed only at the end, so the copies need room until then.
        fits = usage.free_bytes / 2 / max(usage.blob_bytes - dead_bytes, 1)
        if usage.is_urgent:  # the oldest values of a queue are the next to go
            usual_share = 0.0
        self.blob_share = min(1.0 if copies_blobs and usage.blob_bytes else usual_share, fits)
        self._weight = 1 + self.blob_share * usage.blob_bytes / max(usage.total("size"), 1)
        self.pieces = self._divide(None, usage.tables)
        self.tombstones, self.changes, self.requested = 0, 0, False
        self._max_large_rows = self._large_rows

    def advance(self, tables: Sequence[dict[str, Any]]) -> None:
        """Note that the first piece is done, and divide the rest by the `tables` of now.

        A compaction takes whole files, so it may have shrunk much more than its piece. The old
        pieces would then copy the same few files again and again.
        """
        self.pieces = self._divide(self.pieces[1][0], tables) if self.pieces[1:] else []

    def _divide(self, start: bytes | None, tables: Sequence[dict[str, Any]]) -> list[Piece]:
        """Return the pieces of the keys from `start` on."""
        rest = [it for it in tables if it["end_key"] >= (start or b"")]
        cuts: list[bytes] = []
        size_bytes = 0.0
        for table in sorted(rest, key=lambda it: it["end_key"])[:-1]:
            size_bytes += self._weight * table["size"]
            if size_bytes >= self._piece_bytes and table["end_key"] not in cuts[-1:]:
                cuts.append(table["end_key"])
                size_bytes = 0.0
        return [*zip([start, *(it + b"\0" for it in cuts)], [*cuts, None], strict=True)]

    def _may_have_much(self, usage: Usage) -> bool:
        """Return whether the garbage that no compaction has met yet may be worth a pass."""
        if usage.is_urgent and self.changes:
            of_rows = min(self.changes / max(usage.total("num_entries"), 1), 1)
            max_bytes = of_rows * usage.total("size") + usage.blob_bytes - usage.dead_blob_bytes
            if max_bytes >= self._piece_bytes:
                return True
        return usage.is_much(self._estimate(usage))

    def _estimate(self, usage: Usage) -> float:
        """Return the size of the deleted rows that no compaction has met yet."""
        in_tables = usage.total("num_deletions")
        tombstones = max(self.tombstones, in_tables)  # a pass may have failed for lack of room
        of_rows = tombstones / max(usage.total("num_entries") - in_tables, tombstones, 1)
        most = self._max_large_rows
        of_blobs = of_rows if most is None else (most - self._large_rows) / max(most, 1)
        return of_rows * usage.total("size") + of_blobs * usage.blob_bytes
