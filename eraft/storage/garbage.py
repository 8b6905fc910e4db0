"""Planning of the compactions that free the disk space of deleted rows.

RocksDB compacts only as new data arrives. So deleted rows would keep their disk space, and slow
down scans, for as long as little else is written. `RocksStore` reports each batch to `Garbage`,
which estimates that space and plans compactions. `eraft.net.compactor` runs them.

A *region* holds the rows of one kind and one replica. A *pass* compacts the regions that have had
many deletions, so draining a queue rewrites its pages, but not all other keys. A pass is divided
into *pieces*, which are key ranges that are compacted one at a time. RocksDB learns of the garbage
in its blob files only by a pass. If there is much of it, further passes copy the live values out of
those files.

The node does not know the size of a row that it deletes or overwrites. So the estimate assumes that
a deleted row is as large as the rows that were written in its region. Once the disk is nearly full,
it assumes the worst case.

RocksDB keeps keys and small values in *table* files, and large values in *blob* files. A
*tombstone* is its record of a deletion. A *large row* is one that is too large for the row cache.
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
"""A pass is due once garbage takes this share of the database. So the node rewrites only a few rows
for each deleted one."""
SHARE_IF_SHORT: Final = 1 / 32
"""Replaces SHARE while the database is larger than the free space."""
_ALL: Final[Piece] = None, None
_PAGE: Final = bytes((PAGE,))
_MINOR: Final = 1 / 16
"""A pass skips a region if both its deletions and its garbage are below this share of the maximum
among all regions."""
_REMEMBERED_ROWS: Final = 1 << 20
"""A region halves its totals once it has counted this many written rows. So its mean row size
follows the recent writes."""
_BEHIND: Final = b"\xff" * 8
"""A region's prefix and these bytes form its last key. No bucket, time or name is that high."""


class Usage(NamedTuple):
    """The disk space of a database."""

    tables: Sequence[dict[str, Any]]
    """The table files, as RocksDB's `live_files` describes them."""
    blob_bytes: int
    dead_blob_bytes: int
    """The part of `blob_bytes` that RocksDB knows to be garbage."""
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
    """The number of deletions since the region's last pass began."""
    rows: int = 0
    """The number of rows that were written; see `_REMEMBERED_ROWS`."""
    size_bytes: int = 0
    """The total size of the `rows` that were written, with their keys."""
    keys: int = 0
    """The number of clients' keys in the region now."""
    max_keys: int = 0
    """The highest value of `keys` since the region's last pass began."""

    @property
    def lost_keys(self) -> int:
        """The number of deleted keys that had lived for a while, unlike short-lived locks."""
        return min(self.max_keys - self.keys, self.tombstones)

    def dead_bytes(self, older_bytes: float) -> float:
        """Return the estimated size of the region's garbage.

        Deletions beyond the number of written rows must have hit older rows. Each of those counts
        as `older_bytes`.
        """
        own = min(self.tombstones, self.rows)
        return own * self.size_bytes / max(self.rows, 1) + (self.tombstones - own) * older_bytes


class Garbage:
    """The estimate of the disk space of deleted rows, and the pass that frees it."""

    def __init__(self, tables: Sequence[dict[str, Any]], piece_bytes: int) -> None:
        """`tables` are the files of the database when it is opened."""
        self._piece_bytes = piece_bytes
        """The compaction of one piece copies about this much."""
        self._weight = 1.0
        """The bytes that are copied for each byte of a table, blobs included."""
        self._regions: defaultdict[bytes, _Region] = defaultdict(_Region)
        """The regions, by the prefix of their keys."""
        self._unplaced: int = sum(table["num_deletions"] for table in tables)
        """The deletions from before the start, whose regions are not known."""
        self.changes = limits.COUNT_LIMIT
        """The number of rows that were written or deleted since the last pass over all rows began.
        It begins at the limit, because the changes before the node's start are unknown."""
        self.requested = False
        """Whether an operator wants a pass."""
        self.pieces: list[Piece] = []
        """The rest of the pass that is under way; the first piece may be running."""
        self._spans: list[Piece] = []
        """The key ranges that these pieces cover."""
        self.blob_share = 0.0
        """The share of the blob files, the oldest ones, whose live values this pass copies."""
        self._dead_blob_bytes = inf
        """The garbage in the blob files before the last pass that copied blobs. Another such pass
        follows only if the garbage has shrunk since."""
        self._has_compacted = False
        """Whether the last call of `plan` has begun a pass."""
        self._large_rows = 0
        """The number of large rows now, 0 if it is unknown."""
        self._first_large_rows: int | None = None
        """The number of large rows when the last pass over all rows began, or when that number
        became known. None while it is unknown."""
        self._max_large_rows = 0
        """The highest number of large rows since then."""
        self._largest_bytes = 0
        """The size of the largest row that was written."""

    @property
    def tombstones(self) -> int:
        """The number of deletions that no pass has compacted yet."""
        return self._unplaced + sum(it.tombstones for it in self._regions.values())

    def count(self, keys: list[bytes], rows: list[bytes | None]) -> None:
        """Count a batch that the store has written. Its keys are sorted; None is a deletion."""
        self.changes += len(keys)
        start = 0
        while start < len(keys):
            prefix = keys[start][:PREFIX_BYTES]
            end = bisect_left(keys, prefix + _BEHIND, start + 1)
            region = self._regions[prefix]
            own = rows[start:end]
            tombstones = own.count(None)
            sizes = [*map(len, filter(None, own))]
            if region.rows > _REMEMBERED_ROWS:
                region.rows //= 2
                region.size_bytes //= 2
            region.tombstones += tombstones
            region.rows += len(own) - tombstones
            region.size_bytes += sum(sizes) + len(keys[start]) * (len(own) - tombstones)
            self._largest_bytes = max(self._largest_bytes, max(sizes, default=0))
            start = end

    def count_keys(self, prefix: bytes, count: int) -> None:
        """Note the number of clients' keys in a region.

        The keys that are deleted may be much larger than all recent writes, so the estimate also
        looks at how far this number drops.
        """
        region = self._regions[prefix]
        region.keys = count
        region.max_keys = max(region.max_keys, count)

    def count_large_rows(self, count: int | None) -> None:
        """Note the number of large rows, None if it is unknown.

        A few large rows may take more space than millions of others, so the number of tombstones
        alone would miss their garbage.
        """
        if count is None or self._first_large_rows is None:
            self._first_large_rows = count
            self._max_large_rows = 0
        self._large_rows = count or 0
        self._max_large_rows = max(self._max_large_rows, self._large_rows)

    def may_be_due(self, is_urgent: bool) -> bool:
        """Return whether `plan` has anything to look at."""
        rows = self.changes if is_urgent else self.tombstones
        return not self.pieces and bool(self.requested or rows or self._has_compacted)

    def plan(self, usage: Usage, usual_share: float) -> None:
        """Begin a pass if one is due.

        `usual_share` is the share of the blob files that any compaction of RocksDB copies.
        """
        dead_bytes = usage.dead_blob_bytes
        has_dead_blobs = usage.is_much(dead_bytes) and dead_bytes < self._dead_blob_bytes
        # The garbage in the blob files is known only after a pass, hence `_has_compacted`.
        copies_blobs = self.requested or (self._has_compacted and has_dead_blobs)
        of_all = copies_blobs or self._may_fill_disk(usage)
        self._spans = [_ALL] if of_all else self._choose(usage)
        self._has_compacted = bool(self._spans)
        self._dead_blob_bytes = dead_bytes if copies_blobs and not self.requested else inf
        if not self._has_compacted:
            return
        # Blob files are freed only at the end, so the copies need room until then. `fits` is
        # the share of the live blobs that half of the free space can take.
        fits = usage.free_bytes / 2 / max(usage.blob_bytes - dead_bytes, 1)
        # Copy no blobs: the oldest values of a queue are the next ones to be deleted.
        if usage.is_urgent:
            usual_share = 0.0
        self.blob_share = min(1.0 if copies_blobs and usage.blob_bytes else usual_share, fits)
        self._weight = 1 + self.blob_share * usage.blob_bytes / max(usage.total("size"), 1)
        self.pieces = self._divide(usage.tables)
        for prefix, region in self._regions.items():
            if self._spans == [_ALL] or _span(prefix) in self._spans:
                region.tombstones = 0
                region.max_keys = region.keys
        if self._spans == [_ALL]:
            self._unplaced = 0
            self.changes = 0
            self.requested = False
            self._first_large_rows = self._max_large_rows = self._large_rows

    def advance(self, tables: Sequence[dict[str, Any]]) -> None:
        """Note that the first piece is done, and divide the rest anew by the present `tables`.

        A compaction takes whole files, so it may have shrunk much more than its own piece. The old
        pieces would then copy the same few files again and again.
        """
        # The finished piece is the beginning of the first span. Cut it off that span.
        (_, end), *others = self._spans
        _, done_end = self.pieces[0]
        if done_end == end:
            self._spans = others
        else:
            next_start, _ = self.pieces[1]
            self._spans = [(next_start, end), *others]
        self.pieces = self._divide(tables)

    def _divide(self, tables: Sequence[dict[str, Any]]) -> list[Piece]:
        return [piece for span in self._spans for piece in self._pieces_of(span, tables)]

    def _pieces_of(self, span: Piece, tables: Sequence[dict[str, Any]]) -> list[Piece]:
        """Cut a key range at the ends of table files, into pieces of about `_piece_bytes`."""
        start, end = span
        rest = sorted(
            (it["end_key"], it["size"])
            for it in tables
            if it["end_key"] >= (start or b"") and (end is None or it["end_key"] < end)
        )
        cuts: list[bytes] = []
        size_bytes = 0.0
        # There is no cut behind the last table, because the last piece reaches to the span's end.
        for end_key, table_bytes in rest[:-1]:
            size_bytes += self._weight * table_bytes
            if size_bytes >= self._piece_bytes and end_key not in cuts[-1:]:
                cuts.append(end_key)
                size_bytes = 0.0
        # A piece includes its last key, so the next one begins at that key's successor.
        return [*zip([start, *(it + b"\0" for it in cuts)], [*cuts, end], strict=True)]

    def _may_fill_disk(self, usage: Usage) -> bool:
        """Return whether the disk is nearly full, and the changes may have left much garbage.

        It assumes the worst: each change has made a row obsolete, and no blob is live any more.
        """
        of_rows = min(self.changes / max(usage.total("num_entries"), 1), 1)
        max_bytes = of_rows * usage.total("size") + usage.blob_bytes - usage.dead_blob_bytes
        return usage.is_urgent and self.changes > 0 and max_bytes >= self._piece_bytes

    def _choose(self, usage: Usage) -> list[Piece]:
        """Return the key ranges for a pass, or none if there is too little garbage."""
        in_tables = usage.total("num_deletions")
        size_bytes = usage.total("size") + usage.blob_bytes
        rows = max(usage.total("num_entries") - in_tables, 1)
        mean_bytes = size_bytes / rows
        without_blobs = usage.total("size") / rows
        # Outside of pages, a deletion without an earlier write is mostly that of a lock or a
        # similar small key. So it counts without the blobs. Lost keys count at most as small rows,
        # because `_dead_large_bytes` covers the large ones.
        dead = {
            prefix: max(
                it.dead_bytes(mean_bytes if prefix[GENERATION_BYTES:] == _PAGE else without_blobs),
                it.lost_keys * min(mean_bytes, limits.CACHED_ROW_BYTES),
            )
            for prefix, it in self._regions.items()
        }
        # The tables have more deletions than were counted here if a pass has failed.
        unplaced = self._unplaced + max(in_tables - self.tombstones, 0)
        unplaced_bytes = unplaced * mean_bytes + self._dead_large_bytes(usage.blob_bytes)
        if not usage.is_much(min(sum(dead.values()) + unplaced_bytes, size_bytes)):
            return []
        least_bytes = _MINOR * max(dead.values(), default=0)
        # Garbage whose region is not known can only be reached by a pass over all rows.
        if unplaced_bytes >= least_bytes:
            return [_ALL]
        least = _MINOR * max(it.tombstones for it in self._regions.values())
        regions = sorted(self._regions.items())
        return [
            _span(at) for at, it in regions if it.tombstones >= least or dead[at] >= least_bytes
        ]

    def _dead_large_bytes(self, blob_bytes: int) -> float:
        """Return the estimated garbage of large rows.

        Rows that existed before the counting began may be larger than any that was written since.
        """
        each_bytes = blob_bytes / max(self._max_large_rows, 1)
        if self._large_rows >= (self._first_large_rows or 0):
            each_bytes = min(each_bytes, self._largest_bytes)
        return (self._max_large_rows - self._large_rows) * each_bytes


def _span(prefix: bytes) -> Piece:
    return prefix, prefix + _BEHIND
