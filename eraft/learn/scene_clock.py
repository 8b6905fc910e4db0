"""Simulated time."""

import heapq
from collections.abc import Callable

Act = Callable[[], None]

TICK_MS = 10


class Clock:
    """Time in whole milliseconds, which passes only when somebody lets it."""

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
        """Do something later. What is planned for the same moment happens in that order."""
        self._count += 1
        heapq.heappush(self._planned, (self.now_ms + delay_ms, self._count, act))

    def step(self, until_ms: int) -> bool:
        """Do the next thing up to `until_ms`. Return whether there was one."""
        if self._planned and self._planned[0][0] <= until_ms:
            self.now_ms, _, act = heapq.heappop(self._planned)
            act()
            return True
        self.now_ms = until_ms
        return False
