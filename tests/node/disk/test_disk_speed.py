"""A cluster with slow disks is slow, not down."""

import pytest

from eraft.node.monitoring import health
from tests.node.clients.steering import keys_of, led_by_one
from tests.sim.scenario import Scenario, reliable


def cluster(nodes: int = 3, seed: int = 1) -> Scenario:
    scenario = Scenario(nodes, seed, conditions=reliable())
    scenario.world.conditions.measures_disks = True
    scenario.agree()
    return scenario


def write(scenario: Scenario, seconds: float) -> None:
    end_s = scenario.world.now_s + seconds
    while scenario.world.now_s < end_s:
        scenario.execute([("APPEND", scenario.key)], 20.0)


@pytest.mark.slow
@pytest.mark.parametrize("nodes", [1, 3])
@pytest.mark.parametrize("sync_us", [550_000, 1_100_000])
def test_the_leader_stays_if_all_disks_are_slow(nodes: int, sync_us: int) -> None:
    scenario = cluster(nodes)
    before = scenario.leader, scenario.term
    scenario.world.slow_us = dict.fromkeys(scenario.world.ids, sync_us)
    write(scenario, 8)
    assert (scenario.leader, scenario.term) == before
    node = scenario.world.nodes[scenario.leader]
    assert "the disk is slow" in health.warnings(node)[0]
    scenario.world.slow_us.clear()
    write(scenario, 0.5)
    assert not health.warnings(node)
    scenario.check_outcome()


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 2, 3])
@pytest.mark.parametrize("sync_us", [550_000, 2_000_000])
def test_an_election_ends_on_slow_disks(seed: int, sync_us: int) -> None:
    scenario = cluster(seed=seed)
    scenario.world.slow_us = dict.fromkeys(scenario.world.ids, sync_us)
    old = scenario.leader
    scenario.crash(old)
    scenario.until(lambda: scenario.leader not in (0, old), 40 * sync_us / 1e6)


@pytest.mark.slow
def test_a_leader_with_the_only_slow_disk_hands_over() -> None:
    scenario = cluster()
    slow = scenario.leader
    scenario.world.slow_us[slow] = 300_000
    write(scenario, 4)
    assert scenario.leader not in (0, slow)
    assert scenario.world.nodes[scenario.leader].disk_speed.slow == {slow}
    scenario.check_outcome()


def test_a_single_stall_makes_no_disk_slow() -> None:
    scenario = cluster()
    follower = scenario.others(scenario.leader)[0]
    scenario.world.stalled.add(follower)
    scenario.execute([("APPEND", scenario.key)])
    scenario.run(5)
    scenario.world.stalled.clear()
    scenario.run(0.5)
    speed = scenario.world.nodes[follower].disk_speed
    assert (speed.own_s, speed.warning) == (0, "")


def test_a_slow_leader_does_not_step_down_for_a_node_that_is_down() -> None:
    scenario = cluster()
    before = scenario.leader, scenario.term
    scenario.crash(scenario.others(scenario.leader)[0])
    scenario.world.slow_us[scenario.leader] = 700_000
    write(scenario, 6)
    assert (scenario.leader, scenario.term) == before


@pytest.mark.ci
def test_balancing_gives_no_group_to_a_slow_disk() -> None:
    world, leader = led_by_one()
    world.conditions.measures_disks = True
    world.slow_us = dict.fromkeys(world.others(leader), 200_000)
    client, (key,) = world.connect(leader), keys_of(world, 1, 1)
    for _ in range(round(2 * world.nodes[leader].options.balance_interval_s)):
        client.send(f"INCR {key}")
        world.run_for(1_000_000)
        assert world.leader(1) == world.leader(2) == leader
