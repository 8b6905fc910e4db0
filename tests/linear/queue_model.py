"""A list of jobs, each pushed once, whose pops may be undone. It shares no code with eraft."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from tests.linear.checker import Operation, State


@dataclass(slots=True)
class QueueStep(Operation):
    """What happens to the list at one moment, in this order. `result` is the popped job."""

    pushed: bytes = b""
    put_back: bytes = b""
    """A job that returns to the end from which jobs are popped."""
    pops: bool = False
    taken: bytes = b""
    """A job that is popped if it is the next one, though no reply says so."""

    @property
    def reads(self) -> bool:
        return self.pops and self.known and self.result is None and not self.pushed

    def outcomes(self, state: State) -> Iterator[tuple[Any, State]]:
        jobs = tuple(filter(None, (self.put_back, *(state[0] or ()), self.pushed)))
        if jobs and (self.pops or jobs[0] == self.taken):
            yield jobs[0], (jobs[1:] or None, b"")
        else:
            yield None, (jobs or None, b"")
