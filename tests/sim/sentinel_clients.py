"""The check that a client which follows the last event of any sentinel ends at a node that serves.

The client does what Jedis does. It asks each node once when it connects, and then only listens.
"""

from __future__ import annotations

import re
from functools import partial

from eraft.node.session.session import Port
from eraft.types import METASERVER_GID
from tests.sim.availability import AvailabilityCheck
from tests.sim.check_state import Violation
from tests.sim.clients import Histories
from tests.sim.conversation import Conversation
from tests.sim.portable_random import PortableRandom
from tests.sim.world import TICK_US, World

STRANDED_US = 5_000_000
"""For so long the client may stay with a node that does not serve, while a group has one leader."""
NOTICED_US = 3_500_000
"""By then a node that is cut off refuses clients."""
SWITCHED_US = 30_000_000
RESET_GAP_US = (0, 400_000)
_NAMED = re.compile(rb"10\.0\.0\.(\d+)(?:\r\n\$4\r\n| )6379\r\n")
"""The address in an answer, or the last one in an event."""


class Follower:
    """A client that listens at all running nodes, removed ones too."""

    def __init__(self, world: World) -> None:
        self.master = 0
        """The node that was named last."""
        self.source = 0
        """The node that has named it."""
        self._world = world
        self._listeners: dict[int, Conversation] = {}

    def connect(self) -> None:
        """Connect to each node that takes connections, unless there is one."""
        world = self._world
        for node_id, node in list(world.nodes.items()):
            old = self._listeners.get(node_id)
            is_open = node.router.standalone and not node.refuses_connections
            if (old is None or old.closed) and is_open and node_id not in world.paused:
                listener = self._listeners[node_id] = world.connect(node_id, Port.SENTINEL)
                listener.on_data = partial(self._on_data, listener)
                listener.send("SENTINEL GET-MASTER-ADDR-BY-NAME jobs", "SUBSCRIBE +switch-master")

    @property
    def is_served(self) -> bool:
        """Whether the client's master runs and takes clients."""
        return serves(self._world, self.master)

    def _on_data(self, listener: Conversation) -> None:
        while found := _NAMED.search(listener.received):
            listener.received = listener.received[found.end() :]
            self.master = int(found[1])
            self.source = listener.node_id
            self._world.trace(f"sentinel {self.source} names node {self.master}")


def serves(world: World, node_id: int) -> bool:
    """Return whether a node runs and takes clients."""
    node = world.nodes.get(node_id)
    if node is None or node_id in world.paused:
        return False
    return node.router.standalone and not node.availability.refuses_clients


class SentinelClients:
    """Checks a `Follower` at each tick, and so after each fault and each command of an operator."""

    def __init__(self, histories: Histories, rng: PortableRandom) -> None:
        self.limits: dict[str, object] = {}
        self._world = histories.world
        self.follower = Follower(self._world)
        self._stranded_us: dict[tuple[int, int, int], int] = {}
        """By the client's master, a group and its leader: since when only the leader serves."""

    def start(self) -> None:
        self._look()

    def stop(self) -> None:
        """The client goes on: repairs and the last faults must not strand it either."""

    def finish(self) -> bool:
        return self.follower.is_served

    def check(self) -> None:
        """Each tick has checked."""

    def _look(self) -> None:
        world, follower = self._world, self.follower
        world.later(TICK_US, 0, self._look)
        follower.connect()
        gids = () if follower.is_served else world.table.groups.keys() - {METASERVER_GID}
        cases = [(follower.master, gid, world.leader(gid)) for gid in sorted(gids)]
        self._stranded_us = {
            it: self._stranded_us.get(it, world.now_us) for it in cases if serves(world, it[2])
        }
        for (master, gid, leader), since_us in self._stranded_us.items():
            if world.now_us - since_us > STRANDED_US:
                raise Violation(
                    f"sentinel: node {leader} serves group {gid}, but the client stays with node"
                    f" {master}, which node {follower.source} has named"
                )


class SwitchCheck(AvailabilityCheck):
    """Any node fails and stays failed, so that no repair can rescue a stranded client."""

    def __init__(self, world: World, rng: PortableRandom, good: list[int]) -> None:
        super().__init__(world, rng, good)
        self._master = 0
        self._kinds = [self._down, self._paused, self._mute, self._deaf]
        self._kinds += [self._silent, self._away, self._dropped, self._dropped]

    def run(self, clients: SentinelClients) -> None:
        """Raise Violation unless the client is served once the nodes have noticed the fault."""
        world, follower = self._world, clients.follower
        if not all(map(world.leader, self._gids)):
            return
        self._master = follower.master
        wrong = self.begin()
        if not wrong:
            return
        world.trace(f"! {wrong}, and stays so")
        end_us = world.now_us + SWITCHED_US
        world.run_for(NOTICED_US)
        while not follower.is_served:
            if world.now_us > end_us:
                raise Violation(f"sentinel: {wrong}, and node {follower.master} does not serve")
            world.run_for(TICK_US)

    def _leaders(self) -> list[int]:
        """Aim at the master, and at the nodes that would choose themselves in its place."""
        return [self._master, min(self._world.others(self._master)), *super()._leaders()]

    def _silent(self, node_id: int, other: int) -> None:
        for peer in self._world.others(node_id):
            self._world.silence_link(node_id, peer)

    def _dropped(self, node_id: int, other: int) -> None:
        """Reset the links one after the other, as after a removal, and the master's first."""
        world = self._world
        for peer in world.others(node_id):
            delay_us = 0 if peer == self._master else self._rng.within(RESET_GAP_US)
            world.later(delay_us, 0, world.cut_link, node_id, peer)
