"""A simulated cluster whose group has a program's own state machine."""

from __future__ import annotations

from typing import Any

from eraft.host import hosted
from eraft.node.shards.hosted_replica import HostedRead, HostedReplica
from eraft.storage.replica_rows import ReplicaRows
from tests.sim.conditions import Conditions
from tests.sim.world import World

GID = 1


class Sums:
    """Adds numbers up, a row for each name, and keeps the rows that it has seen beside them."""

    def __init__(self, gid: int, rows: ReplicaRows) -> None:
        self.cache: dict[bytes, int] = {}

    def apply(
        self, rows: ReplicaRows, index: int, term: int, payload: bytes, replies: list[Any] | None
    ) -> None:
        name, amount, _ = payload.split(b" ")
        total = self.total(rows, name) + int(amount)
        self.cache[name] = total
        rows.put(name, b"%d" % total)
        if replies is not None:
            replies.append(total)

    def total(self, rows: ReplicaRows, name: bytes) -> int:
        if name not in self.cache:
            self.cache[name] = int(rows.get(name) or 0)
        return self.cache[name]


class Answers:
    """Replies and errors, in the order in which they came."""

    def __init__(self) -> None:
        self.found: list[Any] = []

    def take(self, value: Any) -> None:
        self.found.append(value)

    def kinds(self) -> list[type]:
        return [type(it) for it in self.found]


def bootstrapped(conditions: Conditions | None = None, nodes: int = 3) -> World:
    """Return a cluster with the metaserver and the group on nodes 1 to 3."""
    world = World(nodes, members=3, conditions=conditions, state_machine=Sums)
    world.until(lambda: world.ready(0))
    world.until(lambda: all(len(node.table.nodes) == nodes for node in world.nodes.values()))
    world.until(
        lambda: all(it.client for node in world.nodes.values() for it in node.table.nodes.values())
    )
    assert world.meta(1, "JOIN", str(GID), "1", "2", "3").startswith(b"$")
    world.until(lambda: world.ready(GID))
    return world


def replica(world: World, node_id: int) -> HostedReplica:
    return hosted(world.nodes[node_id], GID)


def add(world: World, node_id: int, amount: int = 1, padding: bytes = b"") -> Answers:
    answers = Answers()
    with world.acting(node_id):
        payload = b"n %d %b" % (amount, padding)
        replica(world, node_id).request(payload, answers.take, answers.take)
    return answers


def total(world: World, node_id: int) -> Answers:
    answers = Answers()
    with world.acting(node_id):
        asked = replica(world, node_id)
        asked.read(
            HostedRead(asked, lambda it, rows: it.total(rows, b"n"), answers.take, answers.take)
        )
    return answers


def read(world: World, node_id: int) -> int:
    """Return the total as a node reads it, once there is a leader that confirms the read."""
    asked = [total(world, node_id)]

    def answered() -> bool:
        if asked[-1].found and isinstance(asked[-1].found[0], Exception):
            asked.append(total(world, node_id))
        return bool(asked[-1].found) and not isinstance(asked[-1].found[0], Exception)

    world.until(answered)
    found: int = asked[-1].found[0]
    return found


def followers(world: World) -> list[int]:
    leader = world.leader(GID)
    return [node_id for node_id in world.ids if node_id != leader]
