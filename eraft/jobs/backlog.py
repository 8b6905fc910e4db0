"""The age of the oldest job in a key, from the number of jobs that have arrived over time.

If L jobs wait, one of them is at least as old as the L-th latest arrival. That age is exact if jobs
leave in order, and a lower bound otherwise. So the method needs no timestamps in the jobs, and
never overstates. `WatchedQueue` keeps a `Backlog` for each key with waiting or failed jobs.

A *cohort* says that at least N waiting jobs have a certain age. A leader reports a few cohorts, so
that a replica that has just started can take over its history.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from operator import itemgetter
from typing import Final

_POINTS: Final = 64
"""The max number of points in a history. Beyond it, the least informative point is dropped."""
_COHORTS: Final = 8
"""The max number of cohorts that describe one key."""
_SAMPLES: Final = 8
"""The number of samples that are kept. A cohort from before the oldest one is ignored."""
_MINUTE_S: Final = 60.0


class Backlog:
    """The history of the jobs in one key, numbered by their arrival."""

    __slots__ = ("_arrivals", "_first", "_points", "_samples", "arrived", "length")

    def __init__(self, now_s: float, length: int, arrivals: int, index: int = 0) -> None:
        """`length` jobs wait now, when the replica's applied index is `index`.

        `arrivals` counts the jobs that were added to the key. Only its increases matter.
        """
        # `arrived` counts all jobs of this history. It begins with the `_first` ones, which were
        # there already, and whose age is unknown.
        self.length = self.arrived = self._first = length
        self._arrivals = arrivals
        self._points = [(length, now_s)]
        """Pairs of a number of jobs and a time by which that many had arrived. Both ascend."""
        self._samples = deque([(index, 0)], _SAMPLES)
        """Pairs of an applied index and the number of jobs that had left at that index."""

    @property
    def left(self) -> int:
        """How many jobs have left."""
        return self.arrived - self.length

    @property
    def is_inherited(self) -> bool:
        """Whether jobs may wait that were there before the history began."""
        return self.left < self._first

    def note(self, now_s: float, length: int, arrivals: int, index: int = 0) -> None:
        """Add a sample. Jobs that the counter does not explain count as new."""
        # If the counter has started again, all waiting jobs count as new.
        counted = arrivals - self._arrivals if arrivals >= self._arrivals else length
        self.arrived += max(counted, length - self.length)
        self.length = length
        self._arrivals = arrivals
        self._samples.append((index, self.left))
        points = self._points
        if self.arrived > points[-1][0]:
            points.append((self.arrived, now_s))
        # Drop the points whose jobs have all left, but keep the last point.
        del points[: min(bisect_right(points, self.left, key=itemgetter(0)), len(points) - 1)]
        while len(points) > _POINTS:
            self._thin(now_s)

    def cohorts(self, now_s: float) -> dict[int, int]:
        """Return some cohorts: a number of waiting jobs, mapped to their min age in seconds."""
        # Take evenly spaced jobs from the oldest to the newest, and find the point of each.
        last = self.length - 1
        jobs = (self.left + last * it // (_COHORTS - 1) for it in range(_COHORTS) if self.length)
        points = (self._points[bisect_right(self._points, it, key=itemgetter(0))] for it in jobs)
        return {arrived - self.left: int(now_s - at_s) for arrived, at_s in points}

    def inherit(self, jobs: int, since_s: float, index: int) -> None:
        """Add a cohort that another replica had at the applied index `index`.

        At that index, `jobs` jobs had waited since `since_s`. They are assumed to be the next ones
        to leave, so that no age is overstated.
        """
        # The cohort is of use only if its index lies within this replica's own samples.
        left = max((it for at, it in self._samples if at <= index), default=None)
        if left is None or index > self._samples[-1][0]:
            return
        count = min(left + jobs, self.arrived)
        points = self._points
        # Add a point only if some of these jobs still wait, and no point makes them as old.
        if count > self.left and not any(n >= count and at_s <= since_s for n, at_s in points):
            kept = ((n, at_s) for n, at_s in points if n > count or at_s < since_s)
            self._points = sorted([*kept, (count, since_s)])

    def _thin(self, now_s: float) -> None:
        """Drop the point whose jobs lose the smallest share of their age to the next one."""
        times = [at_s for _, at_s in self._points]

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
        """Add a sample, and return the change. Return None if there is no earlier sample."""
        samples = self._samples
        if value is None:
            samples.clear()
            return None
        samples.append((now_s, value))
        while len(samples) > 2 and samples[1][0] <= now_s - _MINUTE_S:
            samples.popleft()
        since_s, first = samples[0]
        # A period of more than a minute is scaled down, but a shorter one is not scaled up.
        change = round((value - first) * _MINUTE_S / max(now_s - since_s, _MINUTE_S))
        return change if len(samples) > 1 else None
