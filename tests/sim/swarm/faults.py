"""Faults and steps of an operator, which strike while crowds are served."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass

from eraft.errors import EraftError
from eraft.types import PROTOCOL
from tests.sim.swarm.cluster import Cluster
from tests.sim.swarm.crowds import TAG

_REPLICATED = ("crash", "freeze", "isolate", "disconnect", "transfer")
FAULTS = {1: (), 3: _REPLICATED, 4: (*_REPLICATED, *["move"] * 4)}
"""By the number of nodes, each as often as it is to be drawn."""


@dataclass(frozen=True)
class Fault:
    """A step of a plan."""

    name: str
    node: int
    """See `Cluster.node_at`."""
    lasts_us: int
    pause_us: int
    """Until the next step."""

    @property
    def is_failure(self) -> bool:
        """Whether it may cost a client its connection, or leave an outcome unknown."""
        return self.name not in ("transfer", "move", "upgrade")

    def strike(self, cluster: Cluster) -> None:
        """Begin the fault, and schedule its repair."""
        course = self._course(cluster, cluster.node_at(self.node))
        next(course, None)
        cluster.world.later(self.lasts_us, 0, next, course, None)

    def _course(self, cluster: Cluster, node_id: int) -> Iterator[None]:
        """Yield while the fault lasts."""
        world = cluster.world
        match self.name:
            case "crash":
                world.crash(node_id)
                yield
                world.start(node_id)
            case "freeze":
                world.paused.add(node_id)
                yield
                world.paused.discard(node_id)
            case "isolate":
                world.isolate(node_id)
                yield
                world.heal()
            case "disconnect":
                world.isolate(node_id)
                world.heal()
            case "transfer":
                if leader := world.leader(cluster.gid):
                    world.later(0, leader, _transfer, cluster, leader, cluster.gid)
            case "move":
                words = ("META", "MOVE", 3 - cluster.gid, world.bucket_of(TAG))
                world.later(0, node_id, world.send_admin, node_id, *words)
            case "upgrade":
                world.later(0, node_id, world.send_admin, node_id, "META", "UPGRADE", PROTOCOL)


def _transfer(cluster: Cluster, leader: int, gid: int) -> None:
    with cluster.world.acting(leader) as node, suppress(EraftError):
        replica = node.replicas[gid]
        others = [it for it in replica.raft.conf.members if it != replica.replica_id]
        replica.raft.transfer_leadership(cluster.world.rng.choice(others))
        node.turn.touch(replica)
