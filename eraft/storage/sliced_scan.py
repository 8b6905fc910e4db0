"""Scans of RocksDB that can pause, however many tombstones they cross.

An iterator skips tombstones within one call, which takes a second for millions. It can be told to
give up after some, but then does not say where it is. So this scan narrows the iterator's upper
bound to a window with fewer tombstones, and crosses them window by window.

`RocksStore.sliced_scan` makes these scans for work that must not block the event loop, such as
SCAN, snapshots and the loading of the key index.

A *tombstone* is RocksDB's record of a deleted key, which stays until a compaction removes it.
"""

import ctypes
from collections.abc import Callable, Generator, Iterator
from typing import Final, TypeAlias

from rocksdict import RdictIter, ReadOptions

from eraft.errors import StorageError

SCAN_SLICE_S = 0.002
"""A scan offers a pause each time that it has spent this long in RocksDB."""
SCAN_TOMBSTONES = 512
"""RocksDB gives up after skipping this many tombstones in one call, which takes about 0.2 ms."""
Step: TypeAlias = tuple[bytes, bytes | None]
"""A key and its row. If the row is None, the caller may pause: all rows before that key have been
returned."""

_BOUND_BYTES: Final = 32
"""The bound of a window has this length. The scan treats bounds as numbers, to add a width."""
_BITS: Final = 8 * _BOUND_BYTES
_GAVE_UP: Final = "Too many internal keys skipped"
_STREAK: Final = 4
"""After so many changes of a window's width in one direction, the width is searched anew."""


class _Window:
    """The width of the next window, which is 2 ** `bits`.

    A binary search finds the width that suits the density of the tombstones. After that, `bits`
    changes by one at a time.

    `_step` is the next change of `bits`, which halves during a search. `_streak` counts the changes
    in one direction, and is negative if they have narrowed the window.
    """

    def __init__(self) -> None:
        self.bits = _BITS
        self._step = 1
        self._streak = 1 - _STREAK  # the first run of tombstones begins a search

    @property
    def is_settled(self) -> bool:
        """Whether the width fits the tombstones, so that a window crosses many of them."""
        return self._step == 1

    def change(self, direction: int) -> None:
        """Widen the window (1) after it was crossed, or narrow it (-1) if RocksDB gave up."""
        if self.is_settled:
            self._streak = direction + (self._streak if self._streak * direction > 0 else 0)
        if abs(self._streak) == _STREAK:
            self._streak = 0
            self._step = _BITS
        self._step = max(self._step // 2, 1)
        self.bits = min(max(self.bits + direction * self._step, 0), _BITS)


class SlicedScan:
    """The rows of a range as they were when the scan was made, with chances to pause.

    It pins files and memory of the database until it is closed.
    """

    def __init__(
        self,
        iterate: Callable[[ReadOptions], RdictIter],
        options: ReadOptions,
        span: tuple[bytes, bytes],
        clock: Callable[[], float],
        path: str,
    ) -> None:
        """`iterate` makes an iterator with `options`.

        It is called twice with no write in between, so both iterators see the same rows.
        """
        self._start, self._end = span
        self._clock = clock
        self._path = path
        self._bound = bytes(_BOUND_BYTES)
        """The upper bound of both iterators. It is changed in place: rocksdict lends its bytes to
        RocksDB, which reads them anew at each seek. A new iterator would see another moment."""
        options.set_iterate_upper_bound(self._bound)
        unlimited = iterate(options)
        options.set_max_skippable_internal_keys(SCAN_TOMBSTONES)
        self._iterators = [iterate(options), unlimited]
        """The first iterator gives up after SCAN_TOMBSTONES; the second one never does."""
        self._steps = self._walk(self._start)

    def __iter__(self) -> Iterator[Step]:
        return self._steps

    def __next__(self) -> Step:
        return next(self._steps)

    @property
    def is_open(self) -> bool:
        """Whether it still pins files."""
        return bool(self._iterators)

    def seek(self, key: bytes) -> None:
        """Continue with the first row at or after the key, also after the end."""
        if not self.is_open:
            raise StorageError(f"{self._path}: the snapshot is closed")
        self._steps = self._walk(max(key, self._start))

    def close(self) -> None:
        """Release what is pinned; the scan is exhausted afterwards."""
        self._steps.close()
        self._iterators = []

    def _walk(self, start: bytes) -> Generator[Step, None, None]:
        """Yield the rows, and a pause after each SCAN_SLICE_S that was spent on them."""
        clock = self._clock
        slice_s = SCAN_SLICE_S
        # A pause always comes with progress, so callers may begin a new scan at its key.
        paused = start
        deadline_s = clock() + slice_s
        window = _Window()
        end = self._end
        # `_number` cuts long keys, so only the next number is sure to be above `end`. The loop
        # therefore compares each key with `end` itself.
        last = min(_number(end) + 1, (1 << _BITS) - 1)
        while start < end:
            number = min(_number(start) + (1 << window.bits), last)
            bound = number.to_bytes(_BOUND_BYTES, "big")
            ctypes.memmove(ctypes.c_char_p(self._bound), bound, _BOUND_BYTES)
            # The narrowest window cannot be divided: its keys share their first _BOUND_BYTES. So
            # the iterator that never gives up has to cross it.
            rows = self._iterators[0 if window.bits else 1]
            key = None
            try:
                rows.seek(start)
                while (found := rows.key()) is not None:
                    if (key := found) >= end:
                        return
                    row = rows.value()
                    left_s = deadline_s - clock()
                    if left_s <= 0.0 and key > paused:
                        paused = key
                        left_s = slice_s
                        yield key, None
                    yield key, row
                    # The time that the caller has spent on the row does not count.
                    deadline_s = clock() + left_s
                    rows.next()
                rows.status()
            except Exception as error:
                if _GAVE_UP not in str(error):
                    raise StorageError(f"{self._path}: cannot scan: {error}") from error
                # RocksDB has given up. Try a narrower window, from behind the last row returned.
                start = start if key is None else key + b"\0"
                window.change(-1)
                continue
            if number == last:
                return
            start = bound
            if start < end and (window.is_settled or not window.bits) and clock() >= deadline_s:
                yield start, None
                paused = start
                deadline_s = clock() + slice_s
            window.change(1)


def _number(key: bytes) -> int:
    """Return the beginning of a key as a number, in the order of the keys."""
    return int.from_bytes(key[:_BOUND_BYTES].ljust(_BOUND_BYTES, b"\0"), "big")
