"""The age of the oldest job in a key, from the number of jobs that have arrived over time.

If L jobs wait, one of them is at least as old as the L-th latest arrival. That is exact if jobs
leave in order, and a lower bound otherwise. So it needs no time in the jobs, and never overstates.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from operator import itemgetter
from typing import Final

_POINTS: Final = 64
_MINUTE_S: Final = 60.0


class Backlog:
    """The history of the jobs in one key, numbered by their arrival."""

    __slots__ = ("_arrivals", "_first", "_points", "arrived", "length")

    def __init__(self, now_s: float, length: int, arrivals: int) -> None:
        """`arrivals` is a counter with any start."""
        self.length = self.arrived = self._first = length
        self._arrivals = arrivals
        self._points = [(length, now_s)]
        """So many jobs had arrived by that time. Both ascend."""

    @property
    def left(self) -> int:
        """How many jobs have left."""
        return self.arrived - self.length

    @property
    def is_inherited(self) -> bool:
        """Whether jobs may wait that were there before the history began."""
        return self.left < self._first

    def note(self, now_s: float, length: int, arrivals: int) -> None:
        """Add a sample. Jobs that the counter does not explain count as new."""
        counted = arrivals - self._arrivals if arrivals >= self._arrivals else length
        self.arrived += max(counted, length - self.length)
        self.length, self._arrivals = length, arrivals
        points = self._points
        if self.arrived > points[-1][0]:
            points.append((self.arrived, now_s))
        del points[: min(bisect_right(points, self.left, key=itemgetter(0)), len(points) - 1)]
        if len(points) > _POINTS:
            self._thin(now_s)

    def _thin(self, now_s: float) -> None:
        """Drop the point whose jobs lose the smallest share of their age to the next one."""
        times = [it[1] for it in self._points]

        def loss(index: int) -> float:
            return (times[index + 1] - times[index - 1]) / (now_s - times[index - 1] or 1)

        del self._points[min(range(1, len(times) - 1), key=loss)]

    def age_s(self, now_s: float) -> float:
        """Return a lower bound for the age of the oldest job, 0 without jobs."""
        return now_s - self._points[0][1] if self.length else 0.0


class LastMinute:
    """The change of a number within the last minute."""

    __slots__ = ("_samples",)

    def __init__(self) -> None:
        self._samples: deque[tuple[float, int]] = deque()

    def change(self, now_s: float, value: int | None) -> int | None:
        """Add a sample, and return the change. That is unknown without an earlier sample."""
        samples = self._samples
        if value is None:
            samples.clear()
            return None
        samples.append((now_s, value))
        while len(samples) > 2 and samples[1][0] <= now_s - _MINUTE_S:
            samples.popleft()
        since_s, first = samples[0]
        change = round((value - first) * _MINUTE_S / max(now_s - since_s, _MINUTE_S))
        return change if len(samples) > 1 else None
