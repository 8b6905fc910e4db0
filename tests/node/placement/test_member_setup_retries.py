"""A member repeats a step of its set-up that has failed."""

import pytest

from eraft import limits
from eraft.node.placement.member_setup import MemberGoal, MemberSetup, next_step
from tests.node.hosted_groups import Sums
from tests.sim.world import World

pytestmark = pytest.mark.slow


def test_a_step_that_the_metaserver_did_not_answer_is_taken_again():
    world, goal = World(3, state_machine=Sums), MemberGoal(1)
    node = world.nodes[1]
    world.until(lambda: not isinstance(next_step(node.table, node.address, goal), str))
    world.isolate(1)
    setup = node.setup = MemberSetup(goal, node.address, node.turn, node.meta)
    world.run_for(int((limits.META_REQUEST_S + 1) * 1e6))
    world.heal()
    world.until(lambda: setup.done)
