"""The metaserver goes on from a node whose replica and own copies differ: the newer ones count."""

from __future__ import annotations

import pytest

from tests.sim.opening import opened
from tests.sim.world import World

pytestmark = pytest.mark.slow


CHANGES = {"table": "META RATE 7", "users": "META SETUSER ann resetpass >new"}
"""What only one of the two has; before that, the rate is 5 and the password is old."""
ENDS = ("10.0.0.9:9", "10.0.0.1:1")


@pytest.fixture
def world() -> World:
    """Return a cluster of three nodes, and let each know a table and a user."""
    world = opened()
    world.meta(1, "RATE", "5")
    world.meta(1, "SETUSER", "ann", "on", ">old")
    world.until(lambda: all(node.authenticator.revision == 1 for node in world.nodes.values()))
    world.until(lambda: all(node.table.move_bytes_per_s == 5 for node in world.nodes.values()))
    return world


def knows(world: World, node_id: int, change: str) -> bool:
    """Whether the copies of a node have a change."""
    node = world.nodes[node_id]
    if change == "table":
        return node.catalog.newest.move_bytes_per_s == 7
    return node.authenticator.authenticate(b"ann", b"new", ENDS) is not None


def recover(world: World, left: int, change: str) -> None:
    """Let the metaserver go on from one node: in the end all know only this change."""
    for other in {*world.nodes} - {left}:
        world.crash(other)
    world.heal()
    world.stalled.clear()
    world.tick(100)
    assert world.admin(left, "RECOVER", "0", "ACCEPT-DATA-LOSS").startswith(b"$")
    world.until(lambda: world.leader(0) == left)
    for node_id in world.others(left):
        world.start(node_id)
    world.until(lambda: len({node.authenticator.revision for node in world.nodes.values()}) == 1)
    world.until(lambda: len({node.table.version for node in world.nodes.values()}) == 1)
    for node_id, node in world.nodes.items():
        assert [it for it in CHANGES if knows(world, node_id, it)] == ([change] if change else [])
        assert node.table.move_bytes_per_s == (7 if change == "table" else 5)
        old = node.authenticator.authenticate(b"ann", b"old", ENDS)
        assert (old is None) == (change == "users"), "the password is one of another time"


@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.parametrize("restarts", [False, True])
def test_a_copy_that_is_newer_than_the_replica_counts(
    world: World, change: str, restarts: bool
) -> None:
    left = world.others(world.leader(0))[0]
    world.checks.diverged.add(left)
    with world.acting(left) as node:
        node.replicas[0].isolation.suspend("so that it gets no more entries")
    world.admin(world.leader(0), *CHANGES[change].split())
    world.until(lambda: knows(world, left, change))
    world.tick(40)
    if restarts:
        for node_id in world.ids:
            world.crash(node_id)
        world.start(left)
    recover(world, left, change)


@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.parametrize("restarts", [False, True])
def test_a_replica_that_is_newer_than_the_copy_counts(
    world: World, change: str, restarts: bool
) -> None:
    """The others commit a change with this node's help, and are lost before it hears of that."""
    leader = world.leader(0)
    left, other = world.others(leader)
    world.stalled.add(other)
    world.send_admin(leader, CHANGES[change])
    while not knows(world, leader, change):
        world.run_one()
    world.crash(leader)
    assert not knows(world, left, change)
    if restarts:
        world.crash(left)
        world.start(left)
    recover(world, left, change)


@pytest.mark.parametrize("change", CHANGES)
def test_what_only_lost_nodes_knew_is_forgotten_when_they_come_back(
    world: World, change: str
) -> None:
    left = world.others(world.leader(0))[0]
    world.isolate(left)
    for _ in range(3):
        world.admin(world.leader(0), *CHANGES[change].split())
    world.until(lambda: sum(knows(world, node_id, change) for node_id in world.ids) == 2)
    world.tick(40)
    recover(world, left, "")
