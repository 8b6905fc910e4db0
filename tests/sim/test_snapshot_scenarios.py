"""Log compaction and snapshots: the scenarios of MIT 6.824's labs.

They have the same steps and assertions, on whole nodes; sizes and times are in proportion.
`test_kv_scenarios.py` has the scenarios that only add a small log to clients and faults.
"""

from __future__ import annotations

from collections.abc import Callable

import pytest

from eraft.storage import rows as layout
from tests.sim.conditions import Conditions
from tests.sim.scenario import SMALL_LOG, SMALL_LOG_LIMIT_BYTES, Scenario, reliable, unreliable

pytestmark = pytest.mark.slow


ROUNDS = 10


def state_bytes(scenario: Scenario, node_id: int) -> int:
    """Return the size of the group's rows, which a snapshot would carry."""
    rows = scenario.replica(node_id).rows
    return sum(
        len(key) + len(row) for key, row in rows.scan(*layout.generation_range(rows.generation))
    )


# Raft


@pytest.mark.ci
@pytest.mark.parametrize("network", [reliable, unreliable])
def test_logs_are_compacted_while_all_nodes_are_up(network: Callable[..., Conditions]) -> None:
    scenario = Scenario(conditions=reliable(**SMALL_LOG))
    scenario.world.conditions = network(**SMALL_LOG)
    for _ in range(ROUNDS):
        scenario.compact()
        scenario.agree()
        assert scenario.log_bytes() <= SMALL_LOG_LIMIT_BYTES
    scenario.check_outcome()


@pytest.mark.ci
@pytest.mark.parametrize("network", [reliable, unreliable])
@pytest.mark.parametrize("crash", [False, True])
def test_a_follower_that_was_away_goes_on_from_a_snapshot(
    crash: bool, network: Callable[..., Conditions]
) -> None:
    """In every third round the leader is away."""
    scenario = Scenario(conditions=reliable(**SMALL_LOG))
    scenario.agree()
    scenario.world.conditions = network(**SMALL_LOG)
    for number in range(ROUNDS):
        leader = scenario.leads_among(scenario.world.ids)
        victim = leader if number % 3 == 1 else scenario.others(leader)[0]
        before = scenario.generation(victim)
        (scenario.crash if crash else scenario.cut_off)(victim)
        scenario.agree(1, scenario.others(victim))
        scenario.compact(scenario.others(victim))
        assert scenario.log_bytes() <= SMALL_LOG_LIMIT_BYTES
        (scenario.restart if crash else scenario.join)(victim)
        scenario.agree()
        assert scenario.generation(victim) != before, "the replica went on from a snapshot"
    scenario.check_outcome()


@pytest.mark.ci
def test_all_crash_again_and_again() -> None:
    scenario = Scenario(conditions=reliable(**SMALL_LOG))
    for _ in range(ROUNDS):
        scenario.compact()
        scenario.agree(scenario.rng.randint(1, 10))
        last = scenario.replica(scenario.leader).applied
        scenario.crash(*scenario.world.ids)
        scenario.restart(*scenario.world.ids)
        scenario.agree()
        assert all(scenario.replica(node_id).applied > last for node_id in scenario.world.ids)
    scenario.check_outcome()


def test_little_is_written_between_two_crashes_of_all() -> None:
    """After the second crash a replica has a short log on top of the state from the first one."""
    scenario = Scenario(conditions=reliable(**SMALL_LOG))
    scenario.compact()
    for _ in range(3):
        scenario.agree()
        scenario.crash(*scenario.world.ids)
        scenario.restart(*scenario.world.ids)
    scenario.agree()
    scenario.check_outcome()


# Key/value store


def test_a_member_without_which_there_is_no_majority_gets_a_snapshot_first() -> None:
    scenario = Scenario(conditions=reliable(**SMALL_LOG))
    scenario.agree()
    leader = scenario.leader
    away, third = scenario.others(leader)
    before, keys = scenario.generation(away), scenario.histories.texts
    scenario.part(leader, third)
    scenario.execute([("SET", key) for key in keys])
    scenario.compact((leader, third))
    scenario.execute([("SET", scenario.key)])
    assert scenario.log_bytes() <= SMALL_LOG_LIMIT_BYTES, (
        "a node that is away does not keep the others from compacting"
    )
    scenario.part(leader, away)
    scenario.execute([("SET", key) for key in keys[:2]], 20)
    assert scenario.generation(away) != before
    scenario.execute([("GET", key) for key in keys])
    scenario.world.heal()
    scenario.execute([("SET", scenario.key), *(("GET", key) for key in keys)])
    scenario.check_outcome()


@pytest.mark.ci
def test_overwritten_values_make_neither_logs_nor_snapshots_grow() -> None:
    scenario = Scenario(conditions=reliable(**SMALL_LOG))
    sizes_bytes = []
    for _ in range(8):
        scenario.execute([("SET", scenario.key)] * 100, 60)
        scenario.agree()
        assert scenario.log_bytes() <= SMALL_LOG_LIMIT_BYTES
        sizes_bytes += [state_bytes(scenario, node_id) for node_id in scenario.world.ids]
    assert max(sizes_bytes) - min(sizes_bytes) <= 500
    assert all(scenario.compacted(node_id) > 700 for node_id in scenario.world.ids)
    scenario.check_outcome()
