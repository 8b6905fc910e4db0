"""The state of CLIENT PAUSE."""

from __future__ import annotations

from collections.abc import Callable

from eraft.node.turn import Turn


class Pause:
    """Which commands on keys wait, and until when."""

    def __init__(self, turn: Turn) -> None:
        self.on_change: Callable[[], None] = lambda: None
        """Called when a pause begins or ends."""
        self._turn = turn
        self._until_s = 0.0
        self._writes = self._reads = False

    def stops(self, write: bool) -> bool:
        """Return whether a command on keys has to wait."""
        return self._writes if write else self._reads

    def begin(self, duration_s: float, reads: bool) -> None:
        """Pause writes, and with `reads` also reads. A pause is never shortened or narrowed."""
        self._until_s = max(self._until_s, self._turn.now_s + duration_s)
        self._writes = True
        self._reads = self._reads or reads
        self.on_change()

    def end(self) -> None:
        """Resume all commands."""
        if self._writes:
            self._until_s = 0.0
            self._writes = self._reads = False
            self.on_change()

    def tick(self) -> None:
        """End the pause if its time is over."""
        if self._writes and self._turn.now_s >= self._until_s:
            self.end()
