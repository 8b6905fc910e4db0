"""The first election of a group."""

import pytest

from eraft import limits
from tests.sim.conditions import Conditions
from tests.sim.world import World


def hurried(seed: int = 1) -> World:
    return World(seed=seed, conditions=Conditions(hurries=True))


def joined(world: World, gid: int) -> None:
    assert world.meta(1, "JOIN", str(gid), "1", "2", "3").startswith(b"$")


@pytest.mark.parametrize("seed", [1, 2])
def test_new_groups_elect_different_leaders_before_any_timeout(seed: int) -> None:
    world = hurried(seed)
    world.until(lambda: world.ready(0), ticks=limits.ELECTION_TICKS - 2)
    for gid in (1, 2, 3):
        joined(world, gid)
        world.until(lambda gid=gid: world.ready(gid), ticks=limits.ELECTION_TICKS - 2)
        assert world.leader(gid) == gid


def test_a_new_group_elects_a_leader_without_its_first_candidate() -> None:
    world = hurried()
    world.until(lambda: world.ready(0) and all(it.client for it in world.table.nodes.values()))
    world.crash(2)
    joined(world, 2)
    world.until(lambda: world.leader(2) in (1, 3))
