"""Members make their groups, join and replace each other without an operator."""

import pytest

from eraft.diagnosis.faults import Code, Fault
from eraft.errors import ConfigError
from eraft.node.peers.handshake import Refused
from eraft.node.placement.member_setup import MemberGoal, MemberSetup, next_step
from tests.node.hosted_groups import GID, Sums, add, read
from tests.sim.world import World


def set_up(world, node_id, goal):
    node = world.nodes[node_id]
    node.setup = MemberSetup(goal, node.address, node.turn, node.meta)
    return node.setup


def placement(world):
    return {gid: sorted(group.node_ids) for gid, group in world.table.groups.items()}


def add_member(world, goal):
    node_id = world.add({it: f"10.0.0.{it}:7000" for it in world.nodes})
    return node_id, set_up(world, node_id, goal)


def bootstrapped_by(founders):
    world = World(founders, state_machine=Sums)
    setups = [set_up(world, node_id, MemberGoal(2)) for node_id in world.ids]
    world.until(lambda: all(it.done for it in setups) and world.ready(GID))
    answers = add(world, world.leader(GID), 7)
    world.until(lambda: bool(answers.found))
    return world


@pytest.fixture
def world():
    return bootstrapped_by(3)


def registered(node):
    return {it.node_id for it in node.table.nodes.values() if it.store_id}


def without_the_third():
    """Return a cluster in which the founders 1 and 2 have registered, and 3 has not started."""
    world = World(3, state_machine=Sums)
    world.crash(3)
    for node_id in (1, 2):
        set_up(world, node_id, MemberGoal(1))
    world.until(lambda: all(registered(it) == {1, 2} for it in world.nodes.values()))
    return world


def start(world, node_id):
    world.start(node_id)
    return set_up(world, node_id, MemberGoal(1))


def test_the_founders_make_each_group_once(world):
    assert placement(world) == {gid: [1, 2, 3] for gid in range(3)}


def test_groups_wait_for_the_first_start_of_every_founder():
    world = World(3, state_machine=Sums)
    world.crash(3)
    setup, node = set_up(world, 1, MemberGoal(1)), world.nodes[1]
    world.until(
        lambda: next_step(node.table, node.address, MemberGoal(1)) == "the first start of node 3"
    )
    world.start(3)
    world.until(lambda: setup.done)


@pytest.mark.slow
def test_every_founder_is_replaced_after_its_loss(world):
    for lost in (2, 1, 3):
        world.crash(lost)
        node_id, setup = add_member(world, MemberGoal(2, replaces=lost))
        world.until(lambda: setup.done, ticks=2000)  # noqa: B023
        assert read(world, node_id) == 7
    assert placement(world) == {gid: [4, 5, 6] for gid in range(3)}
    assert world.table.removed_nodes == (1, 2, 3)


def test_a_replacement_resumes_after_a_crash(world):
    world.crash(2)
    goal = MemberGoal(2, replaces=2)
    node_id, _ = add_member(world, goal)
    world.until(lambda: node_id in placement(world)[0])
    world.crash(node_id)
    world.start(node_id)
    setup = set_up(world, node_id, goal)
    world.until(lambda: setup.done, ticks=2000)
    assert placement(world) == {gid: [1, 3, 4] for gid in range(3)}


@pytest.mark.slow
def test_a_further_member_joins_every_group(world):
    node_id, setup = add_member(world, MemberGoal(2, joins=True))
    world.until(lambda: setup.done, ticks=2000)
    assert placement(world) == {gid: [1, 2, 3, 4] for gid in range(3)}
    assert read(world, node_id) == 7


def test_a_member_that_is_to_replace_an_unknown_node_changes_nothing(world):
    goal = MemberGoal(2, replaces=9)
    node = world.nodes[add_member(world, goal)[0]]
    world.until(lambda: "no such node" in str(next_step(node.table, node.address, goal)))
    assert placement(world) == {gid: [1, 2, 3] for gid in range(3)}


@pytest.mark.slow
@pytest.mark.parametrize("is_down", [True, False], ids=["down", "its store stalls"])
def test_groups_wait_for_a_founder_that_would_admit_an_emptied_one(is_down):
    world = without_the_third()
    if is_down:
        world.crash(2)
    else:
        world.disks[2].store.stalls = True
    setup = start(world, 3)
    world.until(lambda: registered(world.nodes[1]) == {1, 2, 3})
    world.tick(60)
    assert GID not in world.table.groups
    world.disks[2].store.stalls = False
    if is_down:
        start(world, 2)
    world.until(lambda: setup.done)


def test_a_founder_that_is_lost_during_the_set_up_is_replaced():
    world = without_the_third()
    world.crash(2)
    start(world, 3)
    _, setup = add_member(world, MemberGoal(1, replaces=2))
    world.until(lambda: setup.done, ticks=2000)
    assert placement(world) == {0: [1, 3, 4], 1: [1, 3, 4]}


def test_a_further_group_needs_only_a_majority(world):
    world.crash(2)
    setup = set_up(world, 1, MemberGoal(3))
    world.until(lambda: setup.done)


@pytest.mark.parametrize("goal", [MemberGoal(2, joins=True), MemberGoal(2, replaces=1)])
def test_a_cluster_with_one_founder_takes_no_other_member(goal):
    world = bootstrapped_by(1)
    _, setup = add_member(world, goal)
    with pytest.raises(ConfigError, match="created by one member"):
        world.until(lambda: setup.done)
    assert placement(world) == {gid: [1] for gid in range(3)}


@pytest.mark.slow
def test_a_cluster_does_not_grow_until_it_would_survive_the_loss_of_all_founders():
    world = bootstrapped_by(2)
    for _ in range(2):
        _, setup = add_member(world, MemberGoal(2, joins=True))
        world.until(lambda: setup.done, ticks=2000)  # noqa: B023
    _, setup = add_member(world, MemberGoal(2, joins=True))
    with pytest.raises(ConfigError, match="at most 4"):
        world.until(lambda: setup.done)


@pytest.mark.slow
def test_the_replacement_of_a_half_replaced_member_is_not_done_without_every_group(world):
    world.crash(2)
    lost, _ = add_member(world, MemberGoal(2, replaces=2))
    world.until(lambda: lost in placement(world)[0])
    world.crash(lost)
    assert placement(world)[2] == [1, 2, 3]
    node_id, setup = add_member(world, MemberGoal(2, replaces=lost))
    world.until(lambda: lost in world.nodes[node_id].table.removed_nodes, ticks=2000)
    world.tick(5)
    assert not setup.done
    for gid in (1, 2):
        if node_id not in placement(world)[gid]:
            world.meta(1, "REPLICAS", str(gid), "ADD", str(node_id), "REMOVE", "2")
    world.until(lambda: setup.done, ticks=2000)
    assert placement(world) == {gid: [1, 3, 5] for gid in range(3)}


def test_a_founder_does_not_stop_because_it_refuses_an_emptied_one():
    world = without_the_third()
    world.nodes[1].peers[2].refusal = Fault("formatted again", Code.FORMATTED_AGAIN)
    setup = start(world, 3)
    world.until(lambda: setup.done)


def test_a_member_with_data_does_not_stop_when_emptied_ones_refuse_it(world):
    world.nodes[1].peers[2].refusal = Refused("formatted again", Code.FORMATTED_AGAIN)
    setup = set_up(world, 1, MemberGoal(2))
    world.until(lambda: setup.done)
