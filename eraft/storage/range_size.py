"""The exact size of a range of rows, by which `node/sizes/` enforces the size of a database.

An estimate from samples would miss rare large values, and lag behind the writes. So one scan
measures the stored rows, a slice at a time. Each write of `ReplicaRows` then adds its difference
for the part that is already scanned. That costs a read of each replaced row.
"""

from collections.abc import Sequence
from contextlib import closing

from eraft import limits
from eraft._impl import row_codec as codec
from eraft._impl import row_slices
from eraft.storage.key_ranges import Range
from eraft.storage.memory_store import MemoryStore
from eraft.storage.rocks import RocksStore


class RangeSize:
    """The size of the keys and rows in a range. It is a lower bound until `is_loaded`."""

    def __init__(self, store: RocksStore | MemoryStore, span: Range) -> None:
        self._store = store
        self._start, self._end = span
        self._cursor = self._start
        """The key at which the scan continues."""
        self._stored_bytes = 0
        """The size of the stored rows below the cursor."""
        self._known_bytes: dict[bytes, int] = {}
        """The stored sizes that were read since the last write."""

    @property
    def is_loaded(self) -> bool:
        """Whether the scan has reached the end of the range."""
        return self._cursor == self._end

    def load(self) -> None:
        """Measure the next stored rows."""
        with closing(self._store.sliced_scan(self._cursor, self._end, verify=False)) as scan:
            keys, _, size_bytes, pause = row_slices.take(
                scan, limits.KEYS_LOADED, limits.ROWS_FETCHED_BYTES
            )
        self._stored_bytes += size_bytes
        # Continue where the scan has paused, or else behind the last key. With neither a pause nor
        # a key, the scan has ended.
        self._cursor = pause or (keys[-1] + b"\0" if keys else self._end)

    def after(self, rows: dict[bytes, bytes | None], ranges: Sequence[Range]) -> int:
        """Return the size that a write of these rows and range deletions would leave."""
        if self._is_hit(ranges):  # only the new rows are sure to be left
            new = zip(*codec.sorted_rows(rows, self._start, self._end), strict=True)
            return sum(len(key) + len(row) for key, row in new if row is not None)
        size_bytes = self._stored_bytes
        known = self._known_bytes
        for key, row in zip(*codec.sorted_rows(rows, self._start, self._cursor), strict=True):
            if key not in known:
                head = self._store.head(key)
                known[key] = 0 if head is None else len(key) + head[1]
            size_bytes += (0 if row is None else len(key) + len(row)) - known[key]
        return size_bytes

    def on_written(self, size_bytes: int, ranges: Sequence[Range]) -> None:
        """Called after a write, with the size that `after` returned for that write."""
        self._stored_bytes = size_bytes
        self._known_bytes.clear()
        # If the whole range was deleted, `size_bytes` is exact, and nothing is left to scan.
        if any(start <= self._start and self._end <= end for start, end in ranges):
            self._cursor = self._end
        elif self._is_hit(ranges):  # only a new scan can tell what is left
            self._stored_bytes = 0
            self._cursor = self._start

    def _is_hit(self, ranges: Sequence[Range]) -> bool:
        """Return whether one of these range deletions overlaps the measured range."""
        return any(start < self._end and self._start < end for start, end in ranges)
