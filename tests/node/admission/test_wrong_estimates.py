"""A wrong estimate costs time, but no job: in both modes, and also during an upgrade."""

import pytest

from eraft import features, limits
from tests.node.clients.entries import one_entry
from tests.node.clients.pipelines import pipeline
from tests.node.relay.fronts import answer
from tests.sim import world as simulated
from tests.sim.conversation import encoded
from tests.sim.opening import opened

pytestmark = pytest.mark.slow

JOB = b"j" * 40_000
LIMIT_BYTES = 10 * len(JOB)


@pytest.fixture(params=["cluster", "standalone"])
def mode(request):
    return request.param


@pytest.fixture(params=[features.WEIGHED_REPLIES - 1, features.WEIGHED_REPLIES])
def world(request, mode, monkeypatch, estimates):
    monkeypatch.setattr(simulated, "PROTOCOL", request.param)
    world = opened(nodes=1, mode=mode)
    for name in ("ELEMENTS_REPLY", "REPLY_SIZE", "WRITE_REPLY"):
        monkeypatch.setattr(limits, f"{name}_BYTES", LIMIT_BYTES)
    monkeypatch.setattr(limits, "BATCH_REPLY_BYTES", len(JOB))
    monkeypatch.setattr(limits, "RELAY_REPLIES_BYTES", LIMIT_BYTES + 2 * len(JOB))
    world.tick(2)
    return world


@pytest.fixture
def client(world):
    return world.connect(1)


def test_a_drain_behind_a_script_is_refused_whole(world, client):
    answer(world, client, encoded(b"RPUSH", b"{q}new", *[JOB] * 11))
    swap = encoded(b"EVAL", b"redis.call('RENAME', '{q}new', 'q')", b"1", b"q")
    reply = answer(world, client, swap + pipeline("MULTI", "LRANGE q 0 -1", "DEL q", "EXEC"))
    assert reply.endswith(b"nothing was executed\r\n")
    assert answer(world, client, "LLEN q") == b":11\r\n"


@pytest.mark.parametrize("mode", ["standalone"])
def test_workers_that_drain_by_sort_get_all_or_leave_all(world, client):
    answer(world, client, encoded(b"SET", b"job:1", JOB))
    workers = {count: world.connect(1) for count in (7, 8, 11, 9)}
    for count in workers:
        answer(world, client, f"RPUSH q{count}" + " 1" * count)
    with one_entry(world):
        for count, it in workers.items():
            it.send(
                pipeline("MULTI", f"SORT q{count} BY nosort GET job:*", f"DEL q{count}", "EXEC")
            )
    assert [answer(world, it).count(JOB) for it in workers.values()] == [7, 8, 0, 9]
    assert answer(world, client, "EXISTS q7 q8 q9", "LLEN q11") == b":0\r\n:11\r\n"


def test_a_pop_behind_a_failed_set_gets_its_job(world, client):
    answer(world, client, encoded(b"SET", b"k", JOB), encoded(b"RPUSH", b"q", JOB * 2))
    sent = encoded(b"SET", b"k", bytes(20_000), b"NX") + pipeline(*["GET k"] * 15, "RPOP q")
    assert answer(world, client, sent).count(JOB) == 17


def test_reads_between_writes_get_their_values(world, client):
    answer(world, client, encoded(b"SET", b"k", JOB))
    assert answer(world, client, pipeline("INCR n", *["GET k"] * 15, "INCR n")).count(JOB) == 15


@pytest.mark.parametrize("mode", ["cluster"])
@pytest.mark.parametrize(
    "pop",
    [
        encoded(b"EVAL", b"return redis.call('LPOP', 'q')", b"1", b"q"),
        pipeline("MULTI", "LPOP q", "EXEC"),
    ],
    ids=["script", "transaction"],
)
def test_a_full_entry_refuses_no_write_whose_reply_is_made(world, client, monkeypatch, pop):
    answer(world, client, pop, encoded(b"RPUSH", b"q", *[JOB] * 5))
    monkeypatch.setattr(limits, "ENTRY_REPLY_BYTES", len(JOB))
    answer(world, client, "INCRBYFLOAT n 1")  # the state machine makes a new `Entry` behind it
    workers = [world.connect(1) for _ in range(4)]
    with one_entry(world):
        for it in workers:
            it.send(pop)
    assert [answer(world, it).count(JOB) for it in workers] == [1] * 4
    assert answer(world, client, "LLEN q") == b":1\r\n"
