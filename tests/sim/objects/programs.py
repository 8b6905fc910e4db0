"""A simulated cluster in which each node runs a program with replicated objects.

A `Program` stands for `Member`: it puts the real `Client` on the real requests of `Host`.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from types import SimpleNamespace
from typing import Any, Final

from eraft.host import STOPPED, Host
from eraft.node.replica.replica import Replica
from eraft.objects import Counter, Dict, Lock, Queue, Replicated, read, write
from eraft.objects.client import GID, Client
from eraft.objects.machine import ObjectMachine, ObjectMachines
from tests.sim.conditions import Conditions
from tests.sim.objects.node_loop import NodeLoop
from tests.sim.world import World


class Clock(Replicated):
    """The time of the group, as both kinds of methods see it."""

    @write
    def in_write(self) -> float:
        return self.now

    @read
    def in_read(self) -> float:
        return self.now


CLASSES: Final = (Clock, Counter, Dict, Lock, Queue)


class CountedMachines(ObjectMachines):
    """Counts its state machines. Each one but the first stands for an installed snapshot."""

    made = 0

    def __call__(self, gid: int, rows: Any) -> ObjectMachine:
        self.made += 1
        return super().__call__(gid, rows)


class Program:
    """The owner of the objects on one node, from one start of the node until it stops."""

    def __init__(self, world: ProgramWorld, node_id: int, timeout_s: float) -> None:
        self.node_id = node_id
        self.loop = NodeLoop(world, node_id)
        self.has_ended = False
        node, machines = world.nodes[node_id], world.machines[node_id]
        self._shell = SimpleNamespace(
            ended=self.loop.create_future(),
            set_time=lambda: None,  # The loop does that before each of its iterations.
            schedule=partial(world.wake, node_id),
        )
        host = Host(node.options, machines)
        host._server = SimpleNamespace(node=node, shell=self._shell)
        host._status = self.loop.create_future()
        self._route = Client(host, machines, world.new_session_id, timeout_s)
        self.loop.call_soon(self._route.start)

    def end(self) -> None:
        """End all calls. The client says which of them have had no effect, and is held to that."""
        if not self.has_ended:
            self.has_ended = True
            self._shell.ended.set_result(None)
            self.loop.call_soon(self._route.stop, STOPPED)
            self.loop.wind_up()


class ProgramWorld(World):
    """A cluster whose only data group has a replica of the objects on each node."""

    def __init__(self, nodes: int, seed: int, conditions: Conditions) -> None:
        self.machines: dict[int, CountedMachines] = {}
        self.programs: dict[int, Program] = {}
        """Those of the running nodes."""
        self.on_start: Callable[[int], None] | None = None
        """Called with each node that has started again."""
        self._sessions = 0
        self._earlier_snapshots = 0
        super().__init__(nodes, seed, conditions=conditions)
        self._bootstrap()

    def _bootstrap(self) -> None:
        def knows_all(node_id: int) -> bool:
            addresses = self.nodes[node_id].table.nodes.values()
            return sum(1 for it in addresses if it.client) == len(self.ids)

        self.until(lambda: self.ready(0) and all(map(knows_all, self.ids)))
        assert self.meta(1, "JOIN", str(GID), *map(str, self.ids)).startswith(b"$")
        self.until(lambda: self.ready(GID) and len(self.replicas) == len(self.ids))

    def start(self, node_id: int) -> None:
        self.state_machine = machines = CountedMachines(CLASSES)
        super().start(node_id)
        if node_id in self.machines:
            self._earlier_snapshots += max(self.machines[node_id].made - 1, 0)
        self.machines[node_id] = machines
        if self.on_start is not None:
            self.on_start(node_id)

    def _gone(self, node_id: int) -> None:
        super()._gone(node_id)
        if program := self.programs.pop(node_id, None):
            self.later(0, 0, program.end)

    def new_session_id(self) -> bytes:
        """Return an id that no session has had."""
        self._sessions += 1
        return b"session %d" % self._sessions

    @property
    def replicas(self) -> dict[int, Replica]:
        """The replicas of the objects on the running nodes, by node."""
        return {it: node.replicas[GID] for it, node in self.nodes.items() if GID in node.replicas}

    @property
    def snapshots(self) -> int:
        """The number of snapshots that replicas of the objects have installed."""
        return self._earlier_snapshots + sum(max(it.made - 1, 0) for it in self.machines.values())
