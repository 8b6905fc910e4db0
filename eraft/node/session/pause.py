"""The state of CLIENT PAUSE.

A node has one `Pause`. Connections ask it before they route a command on keys, and hold the command
while it `stops` that kind.
"""

from __future__ import annotations

from collections.abc import Callable

from eraft.node.turn import Turn


class Pause:
    """Which commands on keys wait, and until when."""

    def __init__(self, turn: Turn, on_change: Callable[[], None]) -> None:
        """`on_change` is called when a pause begins or ends."""
        self._on_change = on_change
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
        self._on_change()

    def end(self) -> None:
        """Resume all commands."""
        if self._writes:
            self._until_s = 0.0
            self._writes = self._reads = False
            self._on_change()

    def tick(self) -> None:
        """End the pause if its time is over."""
        if self._writes and self._turn.now_s >= self._until_s:
            self.end()
