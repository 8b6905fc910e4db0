"""A state store in memory, which takes the place of `RocksStore` in simulations.

It has the same methods, and also `crash`. That loses a random number of the last unflushed batches,
as a crash of a real node does.
"""

import random
from bisect import bisect_left, insort
from collections.abc import Iterator, Sequence
from typing import cast

from eraft._impl import row_codec as codec
from eraft.errors import StorageError
from eraft.storage.cache import Head, first_rows, head_of
from eraft.storage.frozen_store import FrozenStore
from eraft.storage.read_times import ReadTimes
from eraft.storage.token_filters import TokenFilters

_Undo = list[tuple[bytes, bytes | None]]


class MemoryScan:
    """The rows of a range as they were when the scan was made, to be read from any key on."""

    def __init__(self, rows: dict[bytes, bytes], keys: list[bytes]) -> None:
        """Take the rows with these keys; `rows` must not change any longer."""
        self._rows: dict[bytes, bytes] | None = rows
        self._keys = keys
        self._items = zip(keys, map(rows.__getitem__, keys), strict=True)

    def __iter__(self) -> Iterator[tuple[bytes, bytes]]:
        return self._items

    def __next__(self) -> tuple[bytes, bytes]:
        return next(self._items)

    def seek(self, key: bytes) -> None:
        """Continue with the first row at or after the key."""
        if self._rows is None:
            raise StorageError("the snapshot is closed")
        keys = self._keys[bisect_left(self._keys, key) :]
        self._items = zip(keys, map(self._rows.__getitem__, keys), strict=True)

    def close(self) -> None:
        """Release the rows; the scan is exhausted afterwards."""
        self._rows = None
        self._items = zip(strict=True)


class MemoryStore:
    """A `RocksStore` in memory, whose `crash` may lose unflushed batches.

    After a crash, RocksDB without its write-ahead log has some prefix of the batches: at least
    those of the last finished flush, at most all. Here the caller's random generator chooses the
    prefix. For every batch since the last flush the store remembers what the batch overwrote.
    """

    def __init__(self) -> None:
        self.token_filters = TokenFilters()
        self.read_times = ReadTimes()
        self.copied_bytes = 0
        """The size of the rows that were read past the cache. Here it stays 0."""
        self._rows: dict[bytes, bytes] = {}
        self._keys: list[bytes] = []
        self._shared = False
        """Whether a scan reads `_rows`, which then must not change."""
        self._undo: list[_Undo] = []
        """For each unflushed batch: the keys that it changed, with their earlier rows."""
        self._flushed = 0
        """The number of batches that survive any crash."""

    @property
    def batches(self) -> int:
        """The number of batches written so far, without those lost in crashes."""
        return self._flushed + len(self._undo)

    @property
    def cached(self) -> dict[bytes, bytes | None]:
        """The rows, which are all in memory."""
        return cast("dict[bytes, bytes | None]", self._rows)

    def get(self, key: bytes) -> bytes | None:
        """Return the value of `key`, None if there is none."""
        return self._rows.get(key)

    def head(self, key: bytes) -> Head | None:
        """Return the head of the row at `key` (see `cache.Head`), None if there is none."""
        row = self._rows.get(key)
        return None if row is None else head_of(row)

    def known_deadline_ms(self, key: bytes) -> int:
        """Return the expiry time of a row, which is always known here."""
        head = self.head(key)
        if head is None:
            return 0
        row, _ = head
        _, expiry_ms, _ = codec.decode_row(row)
        return expiry_ms

    def get_many(self, keys: Sequence[bytes]) -> list[bytes | None]:
        """Return the values of the first keys; see `RocksStore.get_many`."""
        return first_rows(keys, self._rows.get)

    def scan(self, start: bytes, end: bytes, *, verify: bool = True) -> MemoryScan:
        """Return the rows with start <= key < end in key order, as of now."""
        return self.snapshot(start, end)

    def sliced_scan(self, start: bytes, end: bytes, *, verify: bool = True) -> MemoryScan:
        """Return the rows of `snapshot`: without tombstones there is no reason to pause."""
        return self.snapshot(start, end)

    def snapshot(self, start: bytes, end: bytes) -> MemoryScan:
        """Return the rows with start <= key < end as of now, to be read in any order."""
        self._shared = True
        keys = self._keys[bisect_left(self._keys, start) : bisect_left(self._keys, end)]
        return MemoryScan(self._rows, keys)

    def frozen(self) -> FrozenStore:
        """Return all rows as of now, to be read one by one."""
        self._shared = True
        return FrozenStore(self._rows.get)

    def write(
        self,
        rows: dict[bytes, bytes | None],
        ranges: Sequence[tuple[bytes, bytes]] = (),
    ) -> None:
        """Atomically delete the ranges, then put (or, for None, delete) the rows."""
        self._unshare()
        undo: _Undo = []
        for start, end in ranges:
            first = bisect_left(self._keys, start)
            after = bisect_left(self._keys, end)
            for key in self._keys[first:after]:
                undo.append((key, self._rows.pop(key)))
            del self._keys[first:after]
        for key, row in rows.items():
            undo.append((key, self._put(key, row)))
        self._undo.append(undo)

    def flush(self) -> None:
        """Make everything written so far survive a crash."""
        self.flushed(self.batches)

    def flushed(self, batches: int) -> None:
        """Make the first `batches` batches survive a crash.

        A simulated flush that takes time notes `batches` when it begins and calls this when it
        ends.
        """
        count = max(batches - self._flushed, 0)
        del self._undo[:count]
        self._flushed += count

    def crash(self, rng: random.Random) -> None:
        """Lose the last batches, but none that a finished flush protects."""
        self._unshare()
        for _ in range(rng.randint(0, len(self._undo))):
            for key, row in reversed(self._undo.pop()):
                self._put(key, row)
        self._flushed += len(self._undo)
        self._undo.clear()

    def request_compaction(self) -> None:
        """Do nothing: deleted rows take no room here."""

    def stats(self) -> dict[str, int]:
        """Return statistics."""
        return {"rows": len(self._keys), "batches": self.batches, "stalls": 0}

    def close(self) -> None:
        """Do nothing: the rows stay for the next start of the node."""

    def _unshare(self) -> None:
        """Before a change, copy the rows if a scan reads them."""
        if self._shared:
            self._rows = self._rows.copy()
            self._keys = self._keys.copy()
            self._shared = False

    def _put(self, key: bytes, row: bytes | None) -> bytes | None:
        """Set or remove one row; return the old one."""
        old = self._rows.get(key)
        if row is None:
            if old is not None:
                del self._rows[key]
                del self._keys[bisect_left(self._keys, key)]
            return old
        if old is None:
            insort(self._keys, key)
        self._rows[key] = row
        return old
