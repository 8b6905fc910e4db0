"""The numbers of subscribers, for the replies to PUBLISH and PUBSUB.

In standalone mode, the replies count the subscribers of the whole cluster. `counts_exchange.py`
brings the counts of the other nodes, which can be a moment old. In cluster mode, the replies count
only this node's subscribers, because clients add up the replies of all nodes.

A *name* is a channel, a pattern or a shard channel, and its `Scope` says which.
"""

from __future__ import annotations

from eraft import limits
from eraft.node.events.pattern_index import PatternIndex, compiled_bytes
from eraft.node.turn import Budget
from eraft.shardkv.pubsub import Scope

# A global is found faster than an enum's member.
_CHANNEL = Scope.CHANNEL
_PATTERN = Scope.PATTERN
_NAME_BYTES = 100
"""The memory of a counted name besides its bytes."""


def name_bytes(scope: Scope, name: bytes) -> int:
    """Return how much memory it takes to count the subscribers of a name."""
    return _NAME_BYTES + len(name) + (compiled_bytes(name) if scope is _PATTERN else 0)


class NodeCounts:
    """The channels and patterns that have subscribers on one node."""

    def __init__(self) -> None:
        self.tables: tuple[dict[bytes, int], ...] = tuple({} for _ in Scope)
        """The number of subscribers, by scope and name. A name without any has no entry."""
        self.patterns = PatternIndex()
        self.size_bytes = 0

    def set(self, scope: Scope, name: bytes, count: int) -> None:
        """Set the number of subscribers of a name."""
        table = self.tables[scope]
        if count and name not in table:
            self.size_bytes += name_bytes(scope, name)
            if scope is _PATTERN:
                self.patterns.add(name)
        if count:
            table[name] = count
        elif table.pop(name, 0):
            self.size_bytes -= name_bytes(scope, name)
            if scope is _PATTERN:
                self.patterns.remove(name)


class SubscriberCounts:
    """The counts of this node, and those that others have told."""

    def __init__(self, node_id: int, budget: Budget) -> None:
        self._budget = budget
        self.own = NodeCounts()
        self.nodes = {node_id: self.own}

    def count(self, scope: Scope, name: bytes) -> int:
        """Return the number of subscribers of exactly this name."""
        return sum(counts.tables[scope].get(name, 0) for counts in self.nodes.values())

    def names(self, scope: Scope) -> list[bytes]:
        """Return the names that have subscribers."""
        merged: dict[bytes, int] = {}
        for counts in self.nodes.values():
            merged |= counts.tables[scope]
        return list(merged)

    def receivers(self, scope: Scope, channel: bytes) -> int:
        """Return how many subscriptions match a channel.

        Patterns beyond limits.RECEIVERS_WORK_BYTES are left out, or they would slow the publisher.
        """
        total = 0
        left_bytes = limits.RECEIVERS_WORK_BYTES
        for counts in self.nodes.values():
            total += counts.tables[scope].get(channel, 0)
            if counts.patterns.by_prefix and scope is _CHANNEL:
                for pattern in counts.patterns.candidates(channel):
                    work_bytes = pattern.work_bytes(channel)
                    if work_bytes > left_bytes:
                        break
                    left_bytes -= work_bytes
                    # The match also counts against the work budget of the turn.
                    self._budget.left_bytes -= work_bytes
                    if pattern.compiled.matches(channel):
                        total += counts.tables[Scope.PATTERN].get(pattern.text, 0)
        return total
