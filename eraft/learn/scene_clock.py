"""The simulated clock of a lesson, with its queue of planned actions.

Ticks and the arrivals of messages are planned with `Clock.after`. `World.wait` lets the time pass,
by calling `Clock.step` until nothing more is due.
"""

import heapq
from collections.abc import Callable

Act = Callable[[], None]

TICK_MS = 10


class Clock:
    """Time in whole milliseconds, which passes only in `step`."""

    def __init__(self, now_ms: int) -> None:
        self.now_ms = now_ms
        self.tick_ms = TICK_MS
        """The time between two ticks, in which the core counts its timeouts."""
        self.ticked_ms = now_ms
        """The time of the last tick."""
        self._began_ms = now_ms
        self._planned: list[tuple[int, int, Act]] = []
        self._count = 0

    @property
    def elapsed_s(self) -> float:
        """The time since the clock began to run."""
        return (self.now_ms - self._began_ms) / 1000

    def after(self, delay_ms: int, act: Act) -> None:
        """Plan an action. Actions for the same moment run in the order of these calls."""
        self._count += 1
        heapq.heappush(self._planned, (self.now_ms + delay_ms, self._count, act))

    def step(self, until_ms: int) -> bool:
        """Run the next action due by `until_ms`. Without one, go to that time and return False."""
        if self._planned and self._planned[0][0] <= until_ms:
            self.now_ms, _, act = heapq.heappop(self._planned)
            act()
            return True
        self.now_ms = until_ms
        return False
