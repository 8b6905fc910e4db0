"""The indexes in one group's log at which the barriers of this node lie; see `barriers`."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field


@dataclass(slots=True)
class BarrierIndexes:
    """The progress of one group, in numbers of barriers.

    An index that was asked for after a barrier was opened also serves all barriers before it.
    """

    wanted: int = 0
    """The newest barrier that waits for this group."""
    asked: int = 0
    """The newest barrier whose request has left."""
    answered: int = 0
    """The newest barrier whose index is known."""
    passed: int = 0
    """The newest barrier up to whose index all events are delivered."""
    awaited: int = 0
    """The events that have arrived wait for this barrier's index: they may lie behind it."""
    leader: int = 0
    """The node that has the newest request."""
    asked_s: float = 0.0
    _indexes: deque[tuple[int, int]] = field(default_factory=deque)
    """Number and index of the answers behind `passed`."""

    def on_answer(self, number: int, index: int) -> None:
        """Called with the index of a barrier. Answers may be late, doubled, or of an old start."""
        if self.answered < number <= self.asked:
            self.answered = number
            self._indexes.append((number, index))

    def advance(self, delivered: int) -> bool:
        """Pass the barriers up to an index; return whether there were any."""
        before = self.passed
        while self._indexes and self._indexes[0][1] <= delivered:
            self.passed = max(self.passed, self._indexes.popleft()[0])
        return self.passed > before
