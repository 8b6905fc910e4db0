"""A group gets back the replicas that a drain has cost, once a machine has room."""

from types import SimpleNamespace

import pytest

from eraft import features, limits
from eraft.errors import LogCorrupt
from eraft.types import NodeAddress
from tests.node.clients.steering import transfer
from tests.sim.conditions import Conditions
from tests.sim.opening import opened, reopened

pytestmark = pytest.mark.slow

WAIT_TICKS = round(limits.REPLENISH_AFTER_S / limits.TICK_S)


def order(world, command):
    reply = world.meta(world.leader(0), *command.split())
    assert reply.startswith(b"$"), reply
    world.until(lambda: not any(it.changing for it in world.table.groups.values()))


def nodes_of(world):
    return sorted(world.table.groups[1].node_ids)


@pytest.fixture
def world(monkeypatch):
    """Four machines. Group 1 has lost its replica on m3, which is drained, while m4 is off."""

    def on_machine(node_id, *addresses, **rest):
        return NodeAddress(node_id, *addresses, **rest, machine=f"m{node_id}")

    opened(nodes=4, replicas=3)  # other tests get copies of this one, which has no machines
    monkeypatch.setattr("tests.sim.world.NodeAddress", on_machine)
    world = opened(nodes=4, replicas=3)
    world.until(lambda: all(it.machine for it in world.table.nodes.values()))
    world.stop(4)
    world.until(lambda: world.ready(0))
    order(world, "DRAIN m3")
    order(world, "REPLICAS 1 REMOVE 3")
    assert world.table.groups[1].wanted_replicas == 3
    return world


def test_a_machine_that_comes_back_gets_the_replica_and_a_drained_one_never(world):
    world.tick(2 * WAIT_TICKS)
    assert nodes_of(world) == [1, 2]
    world.start(4)
    world.tick(WAIT_TICKS + 100)
    group = world.table.groups[1]
    assert (nodes_of(world), group.changing, group.wanted_replicas) == ([1, 2, 4], False, 0)


def test_a_machine_that_comes_and_goes_gets_nothing(world):
    for _ in range(3):
        world.start(4)
        world.tick(WAIT_TICKS * 2 // 3)
        world.crash(4)
        world.tick(100)
    assert nodes_of(world) == [1, 2]


def test_a_machine_with_a_full_disk_gets_nothing(world):
    world.start(4)
    world.nodes[4].on_free_disk(1)
    world.tick(2 * WAIT_TICKS)
    assert nodes_of(world) == [1, 2]


def test_a_quarantined_node_gets_nothing(world, monkeypatch):
    def damaged(*_):
        raise LogCorrupt("the log is damaged")

    monkeypatch.setattr("tests.sim.world.WriteAheadLog", SimpleNamespace(open=damaged))
    world.checks.destroyed.add(4)
    world.start(4)
    world.tick(WAIT_TICKS + 100)
    assert nodes_of(world) == [1, 2]


def test_a_group_waits_while_its_replica_on_the_watching_node_is_quarantined(world):
    transfer(world, 0, 2)
    world.start(4)
    world.checks.diverged.add(2)
    with world.acting(2) as node:
        node.replicas[1].isolation.suspend("it has failed")
    world.tick(WAIT_TICKS + 100)
    assert (world.leader(0), nodes_of(world)) == (2, [1, 2])


def test_the_next_leader_goes_on(world):
    world.start(4)
    world.tick(WAIT_TICKS // 2)
    leader = world.leader(0)
    world.crash(leader)
    world.tick(100)
    world.start(leader)
    world.tick(WAIT_TICKS + 200)
    assert nodes_of(world) == [1, 2, 4]


@pytest.mark.parametrize("command", ["DRAIN m1", "UNDRAIN m1", "REPLENISH 1 1"])
def test_no_drain_is_logged_during_an_upgrade(command):
    world = reopened(1, 3, 2, Conditions(), protocol=features.DRAINS - 1)
    assert b"before `eraft upgrade finish`" in world.meta(1, *command.split())


def test_a_returning_leader_does_not_count_the_time_in_which_it_has_not_watched(world):
    first = world.leader(0)
    world.start(4)
    world.tick(60)
    transfer(world, 0, world.others(first, 4)[0])
    world.crash(4)
    world.tick(WAIT_TICKS)
    world.start(4)
    world.tick(40)
    transfer(world, 0, first)
    world.tick(60)
    assert nodes_of(world) == [1, 2]
