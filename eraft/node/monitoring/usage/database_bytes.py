"""An estimate of the size of a database, from a few rows at evenly spread places.

In a bucket, the rows of keys are ordered by a checksum, and the pages of collections by their
numbers. Each of these two *axes* is cut into equal parts. A *probe* reads the first rows of a part,
and their density stands for the whole part. `UsageSampler` advances the estimate.

rocksdict does not offer RocksDB's own estimate for a range of keys. An exact count would make every
write read the old row.
"""

from __future__ import annotations

from collections.abc import Generator
from contextlib import closing
from itertools import pairwise
from typing import Final

from eraft import limits
from eraft._impl import row_slices
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows

_PARTS: Final = 16
"""The number of parts into which an axis is cut."""
_SAMPLE_ROWS: Final = 6
"""The min number of rows that stand for a part. Large rows take one probe each."""
_PROBE_ROWS: Final = 128
"""The max number of rows that one probe reads."""
_PROBE_BYTES: Final = 128 * limits.KIB
"""A probe stops once it has read this many bytes."""
_CHECKSUM_BYTES = 4
_NUMBER_BYTES = 8


def estimate(rows: ReplicaRows, bucket: int) -> Generator[None, None, int]:
    """Return the size of a bucket's stored rows, a probe in each step. A small one is exact."""
    keys, pages = (
        layout.bucket_range(rows.generation, kind, bucket, bucket)[0]
        for kind in (layout.DATA, layout.PAGE)
    )
    # The row of page 0 holds the bucket's next page number, which is the end of that axis.
    counter = rows.get(pages + bytes(_NUMBER_BYTES)) or b""
    size_bytes = yield from _Axis(rows, keys, _CHECKSUM_BYTES).measure(0, 1 << 32)
    numbers = int.from_bytes(counter, "big")
    return size_bytes + (yield from _Axis(rows, pages, _NUMBER_BYTES).measure(1, numbers))


class _Axis:
    """The rows whose keys have a prefix and then a number: a checksum, or that of a page."""

    def __init__(self, rows: ReplicaRows, prefix: bytes, width: int) -> None:
        self._store = rows.store
        self._prefix = prefix
        self._width = width

    def measure(self, start: int, end: int) -> Generator[None, None, int]:
        """Return the estimated size of the rows with start <= number < end."""
        if start >= end:
            return 0
        sizes_bytes, first, reached = self._probe(start, end)
        yield
        if reached >= end:
            return sum(sizes_bytes)
        # Begin at the first row. A queue deletes its oldest pages, so the low numbers may be empty.
        start = first
        size_bytes = 0
        bounds = sorted({start + (end - start) * it // _PARTS for it in range(_PARTS + 1)})
        for low, high in pairwise(bounds):
            size_bytes += yield from self._extrapolate(low, high)
        return size_bytes

    def _extrapolate(self, start: int, end: int) -> Generator[None, None, int]:
        """Return the estimated size of a part of the axis, from its first rows."""
        found, first, reached = self._probe(start, end)
        sizes_bytes = [*found]
        yield
        while found and len(sizes_bytes) < _SAMPLE_ROWS and reached < end:
            found, _, reached = self._probe(reached, end)
            sizes_bytes += found
            yield
        # The first and the last row only mark the range, so they say nothing about its density.
        rest_bytes = sum(sizes_bytes[1:-1]) * (end - reached) // max(reached - first, 1)
        return sum(sizes_bytes) + rest_bytes

    def _probe(self, start: int, end: int) -> tuple[list[int], int, int]:
        """Return the sizes of some rows from `start` on, and the range of their numbers.

        The range is the number of the first row, and the number up to which all rows were read.
        """
        with closing(self._store.sliced_scan(self._key(start), self._key(end), verify=False)) as it:
            keys, rows, size_bytes, pause = row_slices.take(it, _PROBE_ROWS, _PROBE_BYTES)
        reached = self._number(pause) if pause else end
        if not keys:
            return [], min(reached, end - 1), reached
        is_cut = len(keys) >= _PROBE_ROWS or size_bytes >= _PROBE_BYTES
        after = self._number(keys[-1]) + 1
        sizes_bytes = [len(key) + len(row) for key, row in zip(keys, rows, strict=True)]
        return sizes_bytes, self._number(keys[0]), after if is_cut else max(reached, after)

    def _key(self, number: int) -> bytes:
        # The end of the axis is a number that does not fit into the key.
        if number >> 8 * self._width:
            return layout.prefix_end(self._prefix)
        return self._prefix + number.to_bytes(self._width, "big")

    def _number(self, key: bytes) -> int:
        return int.from_bytes(key[len(self._prefix) :][: self._width].ljust(self._width, b"\0"))
