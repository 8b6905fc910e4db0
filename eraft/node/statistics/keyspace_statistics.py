"""Hits, misses and expired keys, of this node and of the whole cluster."""

from __future__ import annotations

from operator import add
from typing import Final

from eraft._impl import pending_replies
from eraft.node.peers.gossip import KeyspaceCounts

_ZERO: Final = KeyspaceCounts(0, 0, 0)


class KeyspaceStatistics:
    """The counts since this node's start or its last CONFIG RESETSTAT.

    Of other nodes only increases count. So the sums do not fall when one of them restarts, and do
    not jump when this one does.
    """

    def __init__(self, counts: pending_replies.Counts) -> None:
        self._counts = counts
        self._before_reset = self._of_others = _ZERO
        self._announced: dict[int, KeyspaceCounts] = {}
        """By node: its last totals."""

    @property
    def own(self) -> KeyspaceCounts:
        """The counts of this node."""
        return KeyspaceCounts(self._counts.hits, self._counts.misses, self._counts.expired)

    @property
    def of_cluster(self) -> KeyspaceCounts:
        """The counts of all nodes."""
        return KeyspaceCounts(*map(add, self.own, self._of_others))

    @property
    def since_start(self) -> KeyspaceCounts:
        """The totals that this node announces: its CONFIG RESETSTAT is nothing to the others."""
        return KeyspaceCounts(*map(add, self.own, self._before_reset))

    def note(self, node_id: int, totals: KeyspaceCounts) -> None:
        """Note the totals that another node has announced."""
        before, self._announced[node_id] = self._announced.get(node_id, totals), totals
        increases = (max(new - old, 0) for new, old in zip(totals, before, strict=True))
        self._of_others = KeyspaceCounts(*map(add, self._of_others, increases))

    def reset(self) -> None:
        """Set the counts to zero."""
        self._before_reset, self._of_others = self.since_start, _ZERO
        self._counts.hits = self._counts.misses = self._counts.expired = 0
