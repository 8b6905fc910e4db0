"""A progress line on standard error, with a rate and an estimate of the remaining time."""

import shutil
import sys
from collections import deque
from typing import NamedTuple

WINDOW_S = 60.0
"""The rate is measured over this window, as the sizes of work items vary."""
_BAR_CHARS = 20
_LEAST_SHARE = 0.01
"""No remaining time is estimated until more than this share is done."""


def show(line: str) -> None:
    width = shutil.get_terminal_size().columns - 1  # a longer line would leave its start behind
    sys.stderr.write(f"\r{line[:width]}\x1b[K")
    sys.stderr.flush()


def bar(share: float, elapsed_s: float) -> str:
    """Return a bar for the share of some work that is done, and the time that the rest takes."""
    share = min(share, 1.0)
    filled = "#" * int(share * _BAR_CHARS)
    text = f"[{filled:.<{_BAR_CHARS}}] {int(100 * share)} %"
    is_known = _LEAST_SHARE < share < 1
    return f"{text}, about {_duration(elapsed_s / share - elapsed_s)} left" if is_known else text


def clear() -> None:
    if sys.stderr.isatty():
        sys.stderr.write("\r\x1b[K")


class _Sample(NamedTuple):
    time_s: float
    left: int


class Estimate:
    """The speed of work, and an estimate of the time that the rest takes."""

    def __init__(self, left: int, now_s: float) -> None:
        self.total = left
        self.changed_s = now_s
        """Time of the last progress."""
        self._seen = deque([_Sample(now_s, left)])

    def line(self, left: int, now_s: float) -> str:
        """Return the progress text, given the remaining work."""
        self.total = max(self.total, left)
        while len(self._seen) > 1 and self._seen[1].time_s <= now_s - WINDOW_S:
            self._seen.popleft()
        if left != self._seen[-1].left:
            self.changed_s = now_s
        self._seen.append(_Sample(now_s, left))
        then_s, before = self._seen[0]
        done = f"{self.total - left} of {self.total}"
        if not left:
            return done
        rate = (before - left) / (now_s - then_s) if before > left else 0.0
        # A stall longer than the estimate means that the current item is larger than past ones.
        if not rate or now_s - self.changed_s > left / rate:
            return f"{done}, no estimate yet"
        shown = f"{rate:.0f}" if rate >= 100 else f"{rate:.3g}"
        return f"{done}, {shown}/s, about {_duration(left / rate)} left"


def _duration(seconds: float) -> str:
    """Return a time that is only an estimate, in one unit."""
    if seconds < 90:
        return f"{seconds:.0f} s"
    return f"{seconds / 60:.0f} min" if seconds < 5400 else f"{seconds / 3600:.1f} h"
