"""Calls of the `check_invariants` methods, which stand beside the state that they check.

The other checks see the effects of a bug, often seconds later and on another node. These see the
broken state itself. They are too dear for a real node, so only seeds and the swarm run them.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from eraft.node.node import Node
from eraft.node.shards.shard_replica import ShardReplica

if TYPE_CHECKING:
    from tests.sim.world import World

TURNS_PER_CHECK = 5
"""A node is checked after one in so many turns. A prime does not fall into step with its work."""


class InvariantChecks:
    """Checks the nodes of a world, once it `is_on`. That changes nothing in the run."""

    def __init__(self, world: World) -> None:
        self.is_on = False
        self._world = world
        self._turns = 0

    def turned(self, node: Node) -> None:
        """Called when a node has had its turn."""
        self._turns += 1
        if self.is_on and self._turns % TURNS_PER_CHECK == 0:
            self.check(node)

    def check(self, node: Node) -> None:
        """Raise InvariantViolation if a part of a node has a state that it must never have."""
        service = node.service
        connections = [client.replies for client in service.clients.values()]
        for replies in connections:
            replies.check_invariants()
        service.memory.check_invariants()
        node.relays.check_invariants(connections)
        node.batch_server.check_invariants()
        service.tickets.check_invariants()
        service.ticket_server.check_invariants()
        for shard in _shards(node):
            shard.state_machine.check_invariants()
            if shard.serving and not shard.rows.partial:
                self._check_fronts(shard)

    def _check_fronts(self, leader: ShardReplica) -> None:
        """Compare the tickets of a group with those that each front takes it to have."""
        served = leader.state_machine.ownership.served
        for front in self._world.nodes.values():
            for bucket, session in front.service.tickets.sessions.items():
                if served[bucket]:
                    session.check_against(leader.state_machine.tickets)


def _shards(node: Node) -> Iterator[ShardReplica]:
    """Yield the replicas of data groups, except those that may have stopped within an entry."""
    return (it for it in node.router.groups.values() if not it.retired)
