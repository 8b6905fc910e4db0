"""Faults that aim at leases: elections that come as early as they can."""

from __future__ import annotations

from collections.abc import Callable

from tests.sim.faults import Nemesis
from tests.sim.portable_random import PortableRandom
from tests.sim.world import World

SWITCHES = 4
"""How often a seed may change the setting during its faults."""
RUSHES = 12
RUSH_US = 40_000


def enable_leases(world: World) -> None:
    """Switch `lease-reads` on, and wait until all nodes use leases."""
    world.until(lambda: world.nodes[1].table.opened)
    world.connect(1).send("CONFIG SET lease-reads yes")
    world.until(lambda: all(node.leasing.enabled for node in world.nodes.values()))


def rush(world: World, node_id: int, gid: int) -> None:
    """Let a replica's election timeout pass in no time, as if its ticks came in a bunch."""
    if node_id in world.nodes and node_id not in world.paused:
        with world.acting(node_id) as node:
            replica = node.replicas.get(gid)
            if replica is not None and not replica.leading:
                status = replica.raft.status()
                for _ in range(status.timeout_ticks - status.waited_ticks):
                    replica.raft.tick()
                node.turn.touch(replica)


class LeaseFaults:
    """The further kinds of faults of a seed with leases."""

    def __init__(self, world: World, nemesis: Nemesis, rng: PortableRandom) -> None:
        self._world = world
        self._nemesis = nemesis
        self._rng = rng
        self._switches = 0
        world.setting_revisions += 1 + SWITCHES

    @property
    def kinds(self) -> list[Callable[[], None]]:
        """Those to add to the nemesis."""
        return [self.outrun_leader, self.outrun_leader, self.switch_leases]

    def outrun_leader(self) -> None:
        """Cut off a leader while the others hurry to replace it; one may restart meanwhile."""
        world, rng = self._world, self._rng
        gid = rng.choice(sorted(world.checks.groups))
        leader = world.leader(gid)
        if not leader:
            return
        self._nemesis.cut_off({leader})
        others = world.others(leader)
        if rng.random() < 0.3:
            for node_id in {*others} & world.nodes.keys():
                self._nemesis.crash(node_id, power=False)
                self._nemesis.restart(node_id)
        for number in range(RUSHES):
            world.later(number * RUSH_US, 0, rush, world, rng.choice(others), gid)

    def switch_leases(self) -> None:
        """Switch leases off, or on again. Nodes that are cut off learn of that late."""
        world = self._world
        node_id = self._rng.choice(world.ids)
        if self._switches < SWITCHES and node_id in world.nodes:
            self._switches += 1
            value = "no" if world.nodes[node_id].authenticator.copy.lease_reads else "yes"
            world.trace(f"! lease-reads is set to {value} at node {node_id}")
            world.connect(node_id).send(f"CONFIG SET lease-reads {value}")
