"""The blocked clients of a node: their timeouts, and how many keys they wait for."""

from __future__ import annotations

from heapq import heapify, heappop, heappush
from math import inf

from eraft.node.session.session import BlockedCommand

_SPARE_TIMEOUTS = 64  # or a single worker would have the heap rebuilt for each job


class BlockedClients:
    """The commands of blocked connections. A tick costs nothing for those that are not due."""

    def __init__(self) -> None:
        self.keys = 0
        """How many keys they wait for, each as often as it is named."""
        self._commands: dict[int, BlockedCommand] = {}
        """By the id of the client."""
        self._timeouts: list[tuple[float, int]] = []
        """A heap of deadlines with the ids of clients. About half may be of commands that have
        ended."""

    def add(self, client_id: int, command: BlockedCommand, keys: int, deadline_s: float) -> None:
        """Begin to watch the deadline of a command that waits for so many keys."""
        self._commands[client_id] = command
        self.keys += keys
        if deadline_s < inf:
            heappush(self._timeouts, (deadline_s, client_id))

    def remove(self, client_id: int, keys: int) -> None:
        """Forget the command of a client."""
        commands = self._commands
        del commands[client_id]
        self.keys -= keys
        if len(self._timeouts) > 2 * len(commands) + _SPARE_TIMEOUTS:
            deadlines = [(it.deadline_s, number) for number, it in commands.items()]
            self._timeouts = [it for it in deadlines if it[0] < inf]
            heapify(self._timeouts)

    def tick(self, now_s: float) -> None:
        """Let the commands time out whose deadline has passed."""
        if not self._commands:
            self._timeouts.clear()
        while self._timeouts and self._timeouts[0][0] <= now_s:
            command = self._commands.get(heappop(self._timeouts)[1])
            if command is not None and command.deadline_s <= now_s:
                command.time_out()
