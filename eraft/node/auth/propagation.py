"""Propagation of the metaserver's accounts: waits until the other nodes have a revision."""

from __future__ import annotations

from collections.abc import Callable

from eraft import limits
from eraft.node.turn import Turn


class Propagation:
    """The revisions that other nodes have announced. A node that is silent does not count."""

    def __init__(self, turn: Turn) -> None:
        self._turn = turn
        self._announced: dict[int, tuple[int, float]] = {}
        """By node: its revision, and when it has told that."""
        self._waiting: list[tuple[int, float, Callable[[], None]]] = []
        """Revision, deadline and callback."""

    def is_complete(self, revision: int) -> bool:
        """Return whether all reachable nodes have a revision."""
        since_s = self._turn.now_s - limits.PROPAGATION_S
        return all(told >= revision or at_s < since_s for told, at_s in self._announced.values())

    def wait(self, revision: int, callback: Callable[[], None]) -> None:
        """Call back once all reachable nodes have a revision, or after limits.PROPAGATION_S."""
        self._waiting.append((revision, self._turn.now_s + limits.PROPAGATION_S, callback))
        self.release()

    def on_revision(self, node_id: int, revision: int) -> None:
        """Called with the revision that another node has."""
        self._announced[node_id] = revision, self._turn.now_s
        self.release()

    def release(self) -> None:
        """End the waits that are over."""
        waiting, self._waiting = self._waiting, []
        for revision, deadline_s, callback in waiting:
            if self._turn.now_s >= deadline_s or self.is_complete(revision):
                callback()
            else:
                self._waiting.append((revision, deadline_s, callback))
