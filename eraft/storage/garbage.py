"""Compactions for deleted rows.

RocksDB compacts only as new data arrives. So deleted rows would keep their disk space, and slow
down scans, for as long as little else is written.

A *pass* compacts the *regions* with many deletions. A region has the rows of one kind and replica,
so the pages of a queue do not have all keys rewritten. Only after a pass RocksDB knows the garbage
in its blob files. If those have much of it, further passes copy their live values.

Nobody knows the size of a row that is deleted or overwritten. So a deleted row is taken to be like
those that were written in its region, and the worst case is assumed once the disk is nearly full.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from math import inf
from typing import Any, Final, NamedTuple, TypeAlias

from eraft import limits
from eraft.storage.rows import GENERATION_BYTES, PAGE, PREFIX_BYTES

Piece: TypeAlias = tuple[bytes | None, bytes | None]
"""The first and the last key of a compaction, None for an open end."""

SHARE: Final = 1 / 4
"""The share of garbage from which a pass is due. So a deletion costs a few rewritten rows."""
SHARE_IF_SHORT: Final = 1 / 32
"""The share of garbage from which a pass is due while the database exceeds the free space."""
_ALL: Final[Piece] = None, None
_PAGE: Final = bytes((PAGE,))
_MINOR: Final = 1 / 16
"""A pass spares a region with less than this share of the greatest one's deletions and garbage."""
_REMEMBERED_ROWS: Final = 1 << 20
"""Of a region, for their mean size. Earlier ones count less and less."""
_BEHIND: Final = b"\xff" * 8
"""Follows the prefix of a region in its last key: no bucket, time or name is so high."""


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


@dataclass(slots=True)
class _Region:
    tombstones: int = 0
    """Since its last pass began."""
    rows: int = 0
    size_bytes: int = 0
    """Of the rows that were written."""
    keys: int = 0
    max_keys: int = 0
    """Of clients: how many it has, and has had since its last pass began."""

    @property
    def lost_keys(self) -> int:
        """The tombstones of keys that have lasted, unlike locks."""
        return min(self.max_keys - self.keys, self.tombstones)

    def dead_bytes(self, older_bytes: float) -> float:
        """Return its garbage. Deletions beyond the written rows are of older ones of that size."""
        own = min(self.tombstones, self.rows)
        return own * self.size_bytes / max(self.rows, 1) + (self.tombstones - own) * older_bytes


class Garbage:
    """The estimate of the disk space of deleted rows, and the pass that frees it."""

    def __init__(self, tables: Sequence[dict[str, Any]], piece_bytes: int) -> None:
        """`tables` are the files of the database when it is opened."""
        self._piece_bytes = piece_bytes
        """About so much is copied for one piece."""
        self._weight = 1.0
        """The bytes that are copied for each byte of a table, blobs included."""
        self._regions: defaultdict[bytes, _Region] = defaultdict(_Region)
        """By the prefix of their keys."""
        self._unplaced: int = sum(table["num_deletions"] for table in tables)
        """The deletions from before the start, whose regions are not known."""
        self.changes = limits.COUNT_LIMIT
        """The written rows since the last pass over all began; before the start it may be any."""
        self.requested = False
        """Whether an operator wants a pass."""
        self.pieces: list[Piece] = []
        """The rest of the pass that is under way; the first piece may be running."""
        self._spans: list[Piece] = []
        """The keys that these pieces cover."""
        self.blob_share = 0.0
        """The share of the blob files, the oldest ones, whose live values this pass copies."""
        self._dead_blob_bytes = inf
        """Before the last pass that copied blobs: another one follows only if that has helped."""
        self._has_compacted = False
        self._large_rows = 0
        self._first_large_rows: int | None = None
        self._max_large_rows = 0
        """Both since the last pass over all rows began, or since their number is known."""
        self._largest_bytes = 0
        """Of the rows that were written."""

    @property
    def tombstones(self) -> int:
        """The number of deletions that no pass has met."""
        return self._unplaced + sum(it.tombstones for it in self._regions.values())

    def count(self, keys: list[bytes], rows: list[bytes | None]) -> None:
        """Note a batch, whose keys are sorted."""
        self.changes += len(keys)
        start = 0
        while start < len(keys):
            prefix = keys[start][:PREFIX_BYTES]
            end = bisect_left(keys, prefix + _BEHIND, start + 1)
            region, own = self._regions[prefix], rows[start:end]
            tombstones, sizes = own.count(None), [*map(len, filter(None, own))]
            if region.rows > _REMEMBERED_ROWS:
                region.rows, region.size_bytes = region.rows // 2, region.size_bytes // 2
            region.tombstones += tombstones
            region.rows += len(own) - tombstones
            region.size_bytes += sum(sizes) + len(keys[start]) * (len(own) - tombstones)
            self._largest_bytes = max(self._largest_bytes, max(sizes, default=0))
            start = end

    def count_keys(self, prefix: bytes, count: int) -> None:
        """Note the number of keys in a region. Those that go may be unlike all recent writes."""
        region = self._regions[prefix]
        region.keys, region.max_keys = count, max(region.max_keys, count)

    def count_large_rows(self, count: int | None) -> None:
        """Note the number of large rows, None if it is unknown.

        A few of them may take more space than millions of others, so tombstones say too little.
        """
        if count is None or self._first_large_rows is None:
            self._first_large_rows, self._max_large_rows = count, 0
        self._large_rows = count or 0
        self._max_large_rows = max(self._max_large_rows, self._large_rows)

    def may_be_due(self, is_urgent: bool) -> bool:
        """Return whether `plan` has anything to look at."""
        rows = self.changes if is_urgent else self.tombstones
        return not self.pieces and bool(self.requested or rows or self._has_compacted)

    def plan(self, usage: Usage, usual_share: float) -> None:
        """Begin a pass if one is due. Every compaction copies the `usual_share` of the blobs."""
        dead_bytes = usage.dead_blob_bytes
        has_dead_blobs = usage.is_much(dead_bytes) and dead_bytes < self._dead_blob_bytes
        copies_blobs = self.requested or (self._has_compacted and has_dead_blobs)
        of_all = copies_blobs or self._may_fill_disk(usage)
        self._spans = [_ALL] if of_all else self._choose(usage)
        self._has_compacted = bool(self._spans)
        self._dead_blob_bytes = dead_bytes if copies_blobs and not self.requested else inf
        if not self._has_compacted:
            return
        # Blob files are freed only at the end, so the copies need room until then.
        fits = usage.free_bytes / 2 / max(usage.blob_bytes - dead_bytes, 1)
        if usage.is_urgent:  # the oldest values of a queue are the next to go
            usual_share = 0.0
        self.blob_share = min(1.0 if copies_blobs and usage.blob_bytes else usual_share, fits)
        self._weight = 1 + self.blob_share * usage.blob_bytes / max(usage.total("size"), 1)
        self.pieces = self._divide(usage.tables)
        for prefix, region in self._regions.items():
            if self._spans == [_ALL] or _span(prefix) in self._spans:
                region.tombstones, region.max_keys = 0, region.keys
        if self._spans == [_ALL]:
            self._unplaced, self.changes, self.requested = 0, 0, False
            self._first_large_rows = self._max_large_rows = self._large_rows

    def advance(self, tables: Sequence[dict[str, Any]]) -> None:
        """Note that the first piece is done, and divide the rest by the `tables` of now.

        A compaction takes whole files, so it may have shrunk much more than its piece. The old
        pieces would then copy the same few files again and again.
        """
        (_, end), *others = self._spans
        is_whole = self.pieces[0][1] == end
        self._spans = others if is_whole else [(self.pieces[1][0], end), *others]
        self.pieces = self._divide(tables)

    def _divide(self, tables: Sequence[dict[str, Any]]) -> list[Piece]:
        return [piece for span in self._spans for piece in self._pieces_of(span, tables)]

    def _pieces_of(self, span: Piece, tables: Sequence[dict[str, Any]]) -> list[Piece]:
        start, end = span
        rest = sorted(
            (it["end_key"], it["size"])
            for it in tables
            if it["end_key"] >= (start or b"") and (end is None or it["end_key"] < end)
        )
        cuts: list[bytes] = []
        size_bytes = 0.0
        for end_key, table_bytes in rest[:-1]:
            size_bytes += self._weight * table_bytes
            if size_bytes >= self._piece_bytes and end_key not in cuts[-1:]:
                cuts.append(end_key)
                size_bytes = 0.0
        return [*zip([start, *(it + b"\0" for it in cuts)], [*cuts, end], strict=True)]

    def _may_fill_disk(self, usage: Usage) -> bool:
        """Return whether the disk is short, and the changed rows may have left much garbage."""
        of_rows = min(self.changes / max(usage.total("num_entries"), 1), 1)
        max_bytes = of_rows * usage.total("size") + usage.blob_bytes - usage.dead_blob_bytes
        return usage.is_urgent and self.changes > 0 and max_bytes >= self._piece_bytes

    def _choose(self, usage: Usage) -> list[Piece]:
        """Return the keys for a pass, none if the garbage that no compaction has met is little."""
        in_tables, size_bytes = usage.total("num_deletions"), usage.total("size") + usage.blob_bytes
        rows = max(usage.total("num_entries") - in_tables, 1)
        mean_bytes, without_blobs = size_bytes / rows, usage.total("size") / rows
        # Most deletions of keys without a write before are of locks, and the like.
        dead = {
            prefix: max(
                it.dead_bytes(mean_bytes if prefix[GENERATION_BYTES:] == _PAGE else without_blobs),
                it.lost_keys * min(mean_bytes, limits.CACHED_ROW_BYTES),  # large rows are counted
            )
            for prefix, it in self._regions.items()
        }
        unplaced = self._unplaced + max(in_tables - self.tombstones, 0)  # a pass may have failed
        unplaced_bytes = unplaced * mean_bytes + self._dead_large_bytes(usage.blob_bytes)
        if not usage.is_much(min(sum(dead.values()) + unplaced_bytes, size_bytes)):
            return []
        least_bytes = _MINOR * max(dead.values(), default=0)
        if unplaced_bytes >= least_bytes:
            return [_ALL]
        least = _MINOR * max(it.tombstones for it in self._regions.values())
        regions = sorted(self._regions.items())
        return [
            _span(at) for at, it in regions if it.tombstones >= least or dead[at] >= least_bytes
        ]

    def _dead_large_bytes(self, blob_bytes: int) -> float:
        """Return the garbage of large rows. Those that were there at first may have any size."""
        each_bytes = blob_bytes / max(self._max_large_rows, 1)
        if self._large_rows >= (self._first_large_rows or 0):
            each_bytes = min(each_bytes, self._largest_bytes)
        return (self._max_large_rows - self._large_rows) * each_bytes


def _span(prefix: bytes) -> Piece:
    return prefix, prefix + _BEHIND
