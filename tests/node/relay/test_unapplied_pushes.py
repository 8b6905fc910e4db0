"""A popped job reaches its worker, however much the unapplied writes before it add to the reply."""

import pytest

from tests.node.relay.fronts import answer
from tests.sim.conversation import encoded
from tests.sim.opening import opened

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("estimates")]

PUSH = encoded(b"RPUSH", b"l", bytes(15_000))
RANGE = encoded(b"LRANGE", b"l", b"0", b"-1")
JOB = b"$3\r\njob\r\n"


def popping(commands):
    return encoded(b"MULTI") + encoded(b"RPOP", b"jobs") + commands + encoded(b"EXEC")


@pytest.fixture
def world():
    world = opened(nodes=1, mode="standalone")
    world.tick(3)
    answer(world, world.connect(1), "RPUSH jobs" + " job" * 100)
    return world


@pytest.mark.parametrize("first_bytes", [1, 20_000], ids=["small", "estimated"])
def test_many_workers_read_a_list_that_their_batch_has_filled(world, first_bytes):
    producer, *workers = [world.connect(1) for _ in range(101)]
    answer(world, producer, encoded(b"RPUSH", b"l", bytes(first_bytes)))
    producer.send(PUSH * 30)
    for worker in workers:
        worker.send(popping(RANGE))
    world.until(lambda: all(it.client.answered and it.received for it in workers))
    assert sum(JOB in it.received for it in workers) == 100


@pytest.mark.parametrize("element_bytes", [15_000, 60_000])
@pytest.mark.parametrize("move", ["rpoplpush s l", "LMOVE s l LEFT LEFT", "BLMOVE s l LEFT LEFT 0"])
def test_many_workers_read_a_list_that_moves_have_filled(world, move, element_bytes):
    movers, workers = ([world.connect(1) for _ in range(it)] for it in (30, 100))
    answer(world, movers[0], encoded(b"RPUSH", b"s", *[bytes(element_bytes)] * 30))
    for mover in movers:
        mover.send(move)
    for worker in workers:
        worker.send(popping(RANGE))
    world.until(lambda: all(it.client.answered and it.received for it in workers))
    assert sum(JOB in it.received for it in workers) == 100


@pytest.mark.parametrize("is_own", [False, True])
def test_a_transaction_whose_reply_cannot_fit_leaves_its_job(world, is_own):
    pushes, ranges, client = PUSH * 50, RANGE * 60, world.connect(1)
    reply = answer(world, client, popping(pushes + ranges) if is_own else pushes + popping(ranges))
    assert reply.endswith(b"nothing was executed\r\n")
    assert answer(world, client, "LLEN jobs") == b":100\r\n"
