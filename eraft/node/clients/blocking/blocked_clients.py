"""The blocked clients of a node: their timeouts, and how many keys they wait for.

A `Blocked` command adds itself when it begins to wait, and removes itself when it ends.
`Service.tick_blocked` calls `tick`. The count of keys serves to enforce limits.WAITED_KEYS.
"""

from __future__ import annotations

from heapq import heapify, heappop, heappush
from math import inf

from eraft.node.session.session import BlockedCommand

# The heap is rebuilt when it has this many items more than twice the number of commands. Without
# this slack, a single worker would have the heap rebuilt for each job.
_SPARE_TIMEOUTS = 64


class BlockedClients:
    """The commands of blocked connections. A tick costs nothing for those that are not due."""

    def __init__(self) -> None:
        self.keys = 0
        """How many keys the commands wait for. A key counts as often as it is named."""
        self._commands: dict[int, BlockedCommand] = {}
        """The commands by the id of their client."""
        self._timeouts: list[tuple[float, int]] = []
        """A heap of (deadline, client id). `remove` leaves its item here, so about half of the
        items may belong to commands that have ended."""

    def add(self, client_id: int, command: BlockedCommand, keys: int, deadline_s: float) -> None:
        """Begin to watch the deadline of a command. `keys` is the number of its keys."""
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
            # The item may be left from an earlier command of the same client.
            if command is not None and command.deadline_s <= now_s:
                command.time_out()
