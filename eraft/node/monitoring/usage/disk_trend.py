"""The time until a disk is full."""

from __future__ import annotations

from collections import deque
from typing import Final

_SAMPLE_S: Final = 10.0
_SAMPLES: Final = 360
_MIN_SAMPLES: Final = 30
_FAR_S: Final = 365 * 86400


class DiskTrend:
    """The room on a disk in the last hour."""

    def __init__(self) -> None:
        self.full_in_s: int | None = None
        """None in the first five minutes, and unless the room ends within a year."""
        self._samples: deque[tuple[float, int]] = deque(maxlen=_SAMPLES)

    def note(self, now_s: float, room_bytes: int) -> None:
        """Add the present room."""
        if self._samples and now_s - self._samples[-1][0] < _SAMPLE_S:
            return
        self._samples.append((now_s, room_bytes))
        if len(self._samples) < _MIN_SAMPLES:
            return
        # Compactions give room back in steps, so the best moments of three periods are compared.
        rooms, third = [it for _, it in self._samples], len(self._samples) // 3
        first, middle, last = max(rooms[:third]), max(rooms[third:-third]), max(rooms[-third:])
        lost_bytes = min(first - middle, middle - last)
        period_s = (now_s - self._samples[0][0]) / 3
        left_s = max(room_bytes, 0) * period_s / lost_bytes if lost_bytes > 0 else _FAR_S
        self.full_in_s = int(left_s) if left_s < _FAR_S else None
