"""Queue of the reads that take several turns, such as HGETALL of a large hash.

A long read takes memory and keeps a snapshot of the store, so only a few run at a time. Each data
group has a `LongReads`. The script cache has another one, for the dry runs of long scripts.
"""

from collections import deque
from collections.abc import Callable, Generator
from contextlib import closing
from itertools import islice
from typing import TypeAlias

from eraft import limits
from eraft.node.turn import Job, Turn

Begin: TypeAlias = Callable[[], Generator[None, None, None]]
"""Begins a read, which answers its client by itself in its last slice."""


class LongReads:
    """Runs limits.LONG_READS reads at a time, in the order of their arrival.

    A read that would have to wait gets a trial of limits.TRIAL_SLICES slices first. If that is not
    enough, the read is dropped, and begins anew when its turn comes. So a read of moderate length,
    such as SCAN, never waits for huge ones.
    """

    def __init__(self, turn: Turn) -> None:
        self._whole = _Runners(turn, lambda begin: begin())
        self._trials = _Runners(turn, self._try)

    def add(self, begin: Begin) -> None:
        """Queue a read."""
        (self._trials if self._whole.are_busy else self._whole).add(begin)

    def _try(self, begin: Begin) -> Generator[None, None, None]:
        """Run the trial of a read. If that does not finish it, queue the read for a whole run."""
        done = 0
        with closing(begin()) as slices:
            for _ in islice(slices, limits.TRIAL_SLICES):
                done += 1
                yield
        if done == limits.TRIAL_SLICES:
            self._whole.add(begin)


class _Runners:
    """Up to limits.LONG_READS jobs, which take reads from one queue."""

    def __init__(self, turn: Turn, run: Callable[[Begin], Generator[None, None, None]]) -> None:
        self._turn = turn
        self._run = run
        self._waiting: deque[Begin] = deque()
        self._running = 0

    @property
    def are_busy(self) -> bool:
        return self._running == limits.LONG_READS

    def add(self, begin: Begin) -> None:
        self._waiting.append(begin)
        if not self.are_busy:
            self._running += 1
            self._turn.start(Job(self._run_all(), lambda _: None))

    def _run_all(self) -> Generator[None, None, None]:
        while self._waiting:
            yield from self._run(self._waiting.popleft())
            yield
        self._running -= 1
