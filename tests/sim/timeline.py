"""Simulated time: a queue of events, most of which happen on a node."""

from __future__ import annotations

from collections.abc import Callable
from heapq import heappop, heappush
from typing import Any

from tests.sim.disk_work import Action

START_US = 1_000_000_000
EVENTS_LIMIT = 200_000
"""The most events at one moment. More mean that the cluster never settles."""

Event = tuple[int, int, int, int, Callable[..., None], tuple[Any, ...]]
"""The time, a number that orders events of the same time, the node and its incarnation (or 0), and
the function with its arguments."""


class Timeline:
    """Runs events in their order. Those of a node wait while it pauses, and end when it stops."""

    def __init__(self) -> None:
        self.now_us = START_US
        self.events = 0
        """How many have run."""
        self.paused: set[int] = set()
        """The nodes that do nothing at the moment."""
        self.resumed_us: dict[int, int] = {}
        """By node: when its last pause ended."""
        self._queue: list[Event] = []
        self._count = 0
        self._incarnations: dict[int, int] = {}
        """By node: how often it was started, or will have been with its next start."""
        self._backlog: dict[int, list[Action]] = {}
        """By node: the events that came while it was paused."""

    @property
    def now_s(self) -> float:
        """Simulated time in seconds."""
        return self.now_us / 1e6

    def later(
        self, delay_us: int, node_id: int, action: Callable[..., None], *details: Any
    ) -> None:
        """Run an action after a delay. One for a node is dropped if the node stops before."""
        self._count += 1
        incarnation = self._incarnations[node_id] if node_id else 0
        due_us = self.now_us + delay_us
        heappush(self._queue, (due_us, self._count, node_id, incarnation, action, details))

    def run_one(self) -> None:
        """Run the next event, whenever it is due."""
        self.now_us, _, node_id, incarnation, action, details = heappop(self._queue)
        if node_id:
            if self._incarnations[node_id] != incarnation:
                return
            backlog = self._backlog[node_id]
            if backlog or node_id in self.paused:
                backlog.append((action, details))
                return
        self.events += 1
        action(*details)

    def _run_waiting(self) -> None:
        """Run the events that wait at the present moment, but not those that follow from them."""
        last = max((event[1] for event in self._queue if event[0] <= self.now_us), default=0)
        while self._queue and self._queue[0][0] <= self.now_us and self._queue[0][1] <= last:
            self.run_one()

    def _run_until(self, end_us: int) -> None:
        """Run all events up to that time, and those that follow from them until then."""
        queue, count, moment_us = self._queue, 0, self.now_us
        while queue and queue[0][0] <= end_us:
            if queue[0][0] > moment_us:
                count, moment_us = 0, queue[0][0]
            count += 1
            assert count < EVENTS_LIMIT, "the cluster does not settle"
            self.run_one()
        self.now_us = end_us

    def _add_node(self, node_id: int) -> None:
        self._incarnations[node_id] = 1
        self._backlog[node_id] = []

    def _end_node(self, node_id: int) -> None:
        """Drop the events of a node that stops."""
        self._incarnations[node_id] += 1
        self._backlog[node_id] = []
        self.paused.discard(node_id)

    def _unpause(self, node_id: int) -> bool:
        """Let a node go on that no longer pauses. Return whether events have waited for that."""
        if not self._backlog[node_id] or node_id in self.paused:
            return False
        self.resumed_us[node_id] = self.now_us
        self.later(0, 0, self._catch_up, node_id, self._incarnations[node_id])
        return True

    def _catch_up(self, node_id: int, incarnation: int) -> None:
        """Run the events that came while the node was paused."""
        while self._incarnations[node_id] == incarnation and node_id not in self.paused:
            if not self._backlog[node_id]:
                return
            action, details = self._backlog[node_id].pop(0)
            self.events += 1
            action(*details)
