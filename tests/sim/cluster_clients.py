"""Clients that follow redirections as stock clients for Redis Cluster do."""

from __future__ import annotations

from typing import TypeAlias

from eraft._impl import hashing
from tests.linear.checker import Operation
from tests.sim.clients import NOT_EXECUTED, Histories, SimulatedClient
from tests.sim.portable_random import PortableRandom
from tests.sim.world import World

TRIES = 30
PAUSE_US = 25_000
"""After a refusal that names no other node the client waits for so long, and longer each time."""

Command = tuple[str, bytes]
"""A name and a key."""


class Line(SimulatedClient):
    """The connection of a cluster client to one node."""

    def __init__(self, client: ClusterClient, node_id: int) -> None:
        number = client.number * 1000 + node_id
        super().__init__(client.world, client.histories, number, client.rng)
        self._client = client

    def _refused(self, key: bytes, operation: Operation, error: bytes) -> int:
        named = super()._refused(key, operation, error)
        if error.startswith(NOT_EXECUTED):
            self._client.on_refused((operation.name, key), error.partition(b" ")[0], named)
        return 0


class ClusterClient:
    """A client that knows which node serves each bucket, and has a connection to each node.

    A command that was certainly not executed is sent again, to the node that the refusal names.
    """

    readonly = False

    def __init__(
        self, world: World, histories: Histories, number: int, rng: PortableRandom
    ) -> None:
        self.world = world
        self.histories = histories
        self.number = number
        self.rng = rng
        self._lines: dict[int, Line] = {}
        self._nodes: dict[int, int] = {}
        """The node of each bucket that a redirection has named."""
        self._first = rng.choice(world.ids)
        """The node that is asked for all other buckets."""
        self._tries: dict[Command, int] = {}
        self._postponed = 0
        """The number of commands that are to be sent again."""
        self._departures = 0

    @property
    def executed(self) -> int:
        """The number of commands that were executed."""
        return sum(line.executed for line in self._lines.values())

    @property
    def waiting(self) -> bool:
        """Whether some command has no reply yet."""
        return self._postponed > 0 or any(line.waiting for line in self._lines.values())

    @property
    def unanswered(self) -> list[Operation]:
        """The operations whose replies are still to come."""
        return [it for line in self._lines.values() for it in line.unanswered]

    def send(self, commands: list[Command]) -> None:
        """Send commands, those for one node as a pipeline."""
        for command in commands:
            self._tries[command] = 0
        self._send(commands)

    def _send(self, commands: list[Command]) -> None:
        pipelines: dict[int, list[Command]] = {}
        for command in commands:
            node_id = self._nodes.get(hashing.bucket_of(command[1]), self._first)
            pipelines.setdefault(node_id, []).append(command)
        for node_id, pipeline in pipelines.items():
            line = self._lines.get(node_id)
            if line is None:
                line = self._lines[node_id] = Line(self, node_id)
            line.go_to(node_id)
            line.send(pipeline)

    def on_refused(self, command: Command, why: bytes, node_id: int) -> None:
        """Called when a command was not executed; `node_id` is the node to ask next."""
        moved = why == b"MOVED"
        if moved:
            self._nodes[hashing.bucket_of(command[1])] = node_id
        elif why != b"TRYAGAIN":
            self.go_to(node_id)  # this one may know nothing of the cluster
        tries = self._tries[command] = self._tries[command] + 1
        if tries <= TRIES:
            self._postponed += 1
            delay_us = 0 if moved and tries == 1 else tries * PAUSE_US
            self.world.later(delay_us, 0, self._send_again, command, self._departures)

    def _send_again(self, command: Command, departures: int) -> None:
        if departures == self._departures:
            self._postponed -= 1
            self._send([command])

    def go_to(self, node_id: int) -> None:
        """Forget which node serves what, and begin with this node."""
        self._nodes.clear()
        self._first = node_id

    def leave(self, why: str) -> None:
        """Close all connections. Unanswered commands stay unknown."""
        self._departures += 1
        self._postponed = 0
        for line in self._lines.values():
            line.leave(why)

    def look(self) -> None:
        """Notice closed connections. Violation if a reply takes too long."""
        for line in self._lines.values():
            line.look()


Client: TypeAlias = SimulatedClient | ClusterClient
