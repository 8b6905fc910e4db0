"""A scan of a store in memory that pauses as often as that of RocksDB may."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from eraft.storage.memory_store import MemoryScan, MemoryStore
from eraft.storage.sliced_scan import Step


def rows_of(scan: Iterable[Step]) -> list[Step]:
    """Return the rest of a sliced scan, without its pauses."""
    return [step for step in scan if step[1] is not None]


class PausingScan:
    """Pauses before every third row: at its key, or at one before that which has no row."""

    def __init__(self, rows: MemoryScan) -> None:
        self._rows = rows
        self._steps = self._walk()

    @staticmethod
    def of_store(store: MemoryStore, start: bytes, end: bytes, verify: bool = True) -> PausingScan:
        return PausingScan(store.snapshot(start, end))

    def __iter__(self) -> Iterator[Step]:
        return self

    def __next__(self) -> Step:
        return next(self._steps)

    def seek(self, key: bytes) -> None:
        self._rows.seek(key)
        self._steps = self._walk()

    def close(self) -> None:
        self._rows.close()
        self._steps = iter(())

    def _walk(self) -> Iterator[Step]:
        last = b""
        for number, (key, row) in enumerate(self._rows):
            if number % 3 == 2:
                yield key if number % 2 else min(key, last.ljust(32, b"\0") + b"\1"), None
            yield key, row
            last = key
