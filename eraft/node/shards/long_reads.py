"""Queue of the reads that take several turns, such as HGETALL of a large hash."""

from collections import deque
from collections.abc import Generator

from eraft import limits
from eraft.node.turn import Job, Turn


class LongReads:
    """Runs limits.LONG_READS of them at a time, in the order of their arrival."""

    def __init__(self, turn: Turn) -> None:
        self._turn = turn
        self._waiting: deque[Generator[None, None, None]] = deque()
        self._running = 0

    def add(self, slices: Generator[None, None, None]) -> None:
        """Queue a read, which answers its client by itself."""
        self._waiting.append(slices)
        if self._running < limits.LONG_READS:
            self._running += 1
            self._turn.start(Job(self._run(), lambda _: None))

    def _run(self) -> Generator[None, None, None]:
        while self._waiting:
            yield from self._waiting.popleft()
            yield
        self._running -= 1
