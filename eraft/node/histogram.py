# cython: nonecheck=False
"""Histograms of durations, to which nearly every event adds something."""

from typing import Final

BOUNDS_S: Final = (
    *(0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1),
    *(0.25, 0.5, 1.0, 2.5, 5.0),
)
_bounds_s, _last = BOUNDS_S, len(BOUNDS_S)


class Histogram:
    """Counts durations since the start; the last bucket is for those above all `BOUNDS_S`."""

    __slots__ = ("counts", "sum_s")

    def __init__(self) -> None:
        self.counts = [0 for _ in range(_last + 1)]
        self.sum_s = 0.0

    def add(self, duration_s: float, count: int = 1) -> None:
        """Count a duration, as often as it has occurred."""
        bucket = 0
        while bucket < _last and duration_s > _bounds_s[bucket]:
            bucket += 1
        self.counts[bucket] += count
        self.sum_s += duration_s * count
