"""The history of a number of jobs that wait: its trend, and whether they are stuck."""

from __future__ import annotations

from collections import deque
from typing import Final

from eraft import limits

_TREND_S: Final = 60.0
_GROWN_SAMPLES: Final = 3
_GROWN_JOBS: Final = 1000
"""It has grown if it did so in that many samples, or by that many jobs."""
_UNSERVED_S: Final = 3600.0
"""Without growth for so long, what nobody has ever taken from counts as data, and not as jobs."""


class Backlog:
    """The length of a queue, or the lag of a consumer group."""

    __slots__ = ("_grown", "_grown_s", "_samples", "_start", "_taken_s", "length")

    def __init__(self, now_s: float, length: int) -> None:
        self.length = length
        self._samples = deque([(now_s, length)])
        """The changes within _TREND_S, and the last one before."""
        self._taken_s = self._grown_s = now_s
        self._start = length
        """The length when something was taken last."""
        self._grown = 0

    def note(self, now_s: float, length: int, *, taken: bool) -> None:
        """Add a sample; `taken` says that jobs have left, whatever the length is."""
        if taken or length < self.length or not self.length:
            self._taken_s, self._grown = now_s, 0
            self._start = length if taken or self.length else 0
        if length > self.length:
            self._grown_s, self._grown = now_s, self._grown + (not taken)
        if length != self.length:
            self._samples.append((now_s, length))
            self._forget(now_s)
        self.length = length

    def _forget(self, now_s: float) -> None:
        while len(self._samples) > 1 and self._samples[1][0] <= now_s - _TREND_S:
            self._samples.popleft()

    def per_minute(self, now_s: float) -> int:
        """Return by how much the length has changed in the last minute, or at that rate."""
        self._forget(now_s)
        since_s, length = self._samples[0]
        span_s = min(max(now_s - since_s, limits.USAGE_SAMPLE_S), _TREND_S)
        return round((self.length - length) * 60 / span_s)

    def stuck_s(self, now_s: float, *, had_workers: bool) -> int | None:
        """Return for how long nothing was taken while it has grown, None if that is not long."""
        has_grown = self._grown >= _GROWN_SAMPLES or self.length - self._start >= _GROWN_JOBS
        is_queue = had_workers or now_s - self._grown_s < _UNSERVED_S
        idle_s = now_s - self._taken_s
        return int(idle_s) if has_grown and is_queue and idle_s >= limits.QUEUE_STUCK_S else None
