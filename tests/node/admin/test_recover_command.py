"""RECOVER refuses a group that may still elect a leader: entries would be lost for nothing."""

import pytest

from eraft import limits
from tests.sim.conditions import Conditions
from tests.sim.opening import opened

pytestmark = pytest.mark.slow


def test_a_group_may_elect_a_leader_for_longer_if_elections_are_slow() -> None:
    world = opened(conditions=Conditions(election_ticks=40))
    left, *lost = world.ids
    for node_id in lost:
        world.crash(node_id)
    meta = world.nodes[left].meta
    world.until(lambda: world.now_s - meta.leader_known_s > limits.LEADERLESS_S + 0.1)
    refusal = world.admin(left, "RECOVER", "0", "ACCEPT-DATA-LOSS")
    assert b"it may be electing a leader" in refusal
