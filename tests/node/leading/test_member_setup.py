"""Members make their groups, join and replace each other without an operator."""

import pytest

from eraft.node.leading.member_setup import MemberSetup, Plan, next_step
from tests.node.hosted_groups import GID, Sums, add, read
from tests.sim.world import World


def set_up(world, node_id, plan):
    node = world.nodes[node_id]
    node.setup = MemberSetup(plan, node.address, node.turn, node.meta)
    return node.setup


def placement(world):
    return {gid: sorted(group.node_ids) for gid, group in world.table.groups.items()}


def add_member(world, plan):
    node_id = world.add({it: f"10.0.0.{it}:7000" for it in world.nodes})
    return node_id, set_up(world, node_id, plan)


@pytest.fixture
def world():
    world = World(3, state_machine=Sums)
    setups = [set_up(world, node_id, Plan(2)) for node_id in world.ids]
    world.until(lambda: all(it.done for it in setups) and world.ready(GID))
    answers = add(world, world.leader(GID), 7)
    world.until(lambda: bool(answers.found))
    return world


def test_the_founders_make_each_group_once(world):
    assert placement(world) == {gid: [1, 2, 3] for gid in range(3)}


def test_groups_wait_for_the_first_start_of_every_founder():
    world = World(3, state_machine=Sums)
    world.crash(3)
    setup, node = set_up(world, 1, Plan(1)), world.nodes[1]
    world.until(lambda: next_step(node.table, node.address, Plan(1)) == "the first start of node 3")
    world.start(3)
    world.until(lambda: setup.done)


def test_every_founder_is_replaced_after_its_loss(world):
    for lost in (2, 1, 3):
        world.crash(lost)
        node_id, setup = add_member(world, Plan(2, replaces=lost))
        world.until(lambda: setup.done, ticks=2000)  # noqa: B023
        assert read(world, node_id) == 7
    assert placement(world) == {gid: [4, 5, 6] for gid in range(3)}
    assert world.table.removed_nodes == (1, 2, 3)


def test_a_replacement_resumes_after_a_crash(world):
    world.crash(2)
    plan = Plan(2, replaces=2)
    node_id, _ = add_member(world, plan)
    world.until(lambda: node_id in placement(world)[0])
    world.crash(node_id)
    world.start(node_id)
    setup = set_up(world, node_id, plan)
    world.until(lambda: setup.done, ticks=2000)
    assert placement(world) == {gid: [1, 3, 4] for gid in range(3)}


def test_a_further_member_joins_every_group(world):
    node_id, setup = add_member(world, Plan(2, joins=True))
    world.until(lambda: setup.done, ticks=2000)
    assert placement(world) == {gid: [1, 2, 3, 4] for gid in range(3)}
    assert read(world, node_id) == 7


def test_a_member_that_is_to_replace_an_unknown_node_changes_nothing(world):
    plan = Plan(2, replaces=9)
    node = world.nodes[add_member(world, plan)[0]]
    world.until(lambda: "no such node" in str(next_step(node.table, node.address, plan)))
    assert placement(world) == {gid: [1, 2, 3] for gid in range(3)}
