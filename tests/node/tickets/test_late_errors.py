"""A job returns even if the fault that has turned its worker away is easy to miss."""

import pytest

from eraft import limits
from eraft._impl import frames
from tests.node.clients.steering import transfer
from tests.node.relay.fronts import answer, deliver, intercept, replies
from tests.node.tickets.workers import FRONT, JOB, counts, pass_time, until_returned, worker
from tests.sim.opening import opened

pytestmark = pytest.mark.slow


def test_a_job_returns_if_the_command_of_its_worker_is_lost_behind_a_slow_batch(world, ask):
    ask("RPUSH q a")
    client, batches = worker(world), intercept(world, FRONT, frames.RELAY)
    world.connect(FRONT).ask("SET k v")
    client.ask("HSET unacked a 1")
    pass_time(world, limits.TICKET_GRACE_S + 0.3)
    deliver(world, FRONT, frames.RELAY, *batches[0])
    assert answer(world, client).startswith(JOB + b"-TIMEOUT")
    until_returned(world)
    assert ask("GET k", "LRANGE q 0 -1") == replies(b"v", [b"a"])


def test_in_cluster_mode_an_error_returns_a_job_whose_front_has_just_led_again():
    world = opened()
    front = world.leader(1)
    answer(world, world.connect(front), "RPUSH q a")
    client = worker(world, node_id=front)
    transfer(world, 1, world.others(front)[0])
    transfer(world, 1, front)
    assert (client.received, counts(world)) == (JOB, (0, 1))
    assert b"-TRYAGAIN" in answer(world, client, "EVAL \"return {err='TRYAGAIN x'}\" 1 q")
    until_returned(world)
    assert answer(world, client, "LRANGE q 0 -1") == replies([b"a"])
