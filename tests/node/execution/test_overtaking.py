"""Short requests pass the slow scripts of other connections, and never those of their own."""

import pytest

from eraft import limits
from eraft.scripting import Script
from tests.node.execution.places import FRONTS, only_in
from tests.node.relay.fronts import answer
from tests.sim.conversation import encoded

pytestmark = pytest.mark.slow

WORKERS = 6


def filling(number: int) -> bytes:
    """Return a script that fills a batch by its writes, as CPU time differs from run to run."""
    write = b"redis.call('SET', '{runs}x', string.rep('x', %d))" % limits.ENTRY_TARGET_BYTES
    return b"%b return redis.call('INCRBY', KEYS[1], 1) -- %d" % (write, number)


def call(text: bytes) -> bytes:
    return encoded(b"EVAL", text, b"1", b"runs")


COUNT = b"return redis.call('INCRBY', KEYS[1], 0)"
TEXTS = [COUNT, *map(filling, range(4))]
SLOW = call(filling(0))
SHORT_SCRIPT = call(COUNT)
WRITE = encoded(b"INCRBY", b"runs", b"0")
"""Each of these three returns how many slow scripts have run."""


@pytest.fixture(autouse=True)
def loaded(world, client):
    """Load the scripts, as a new one would wait for the next turn before it is queued."""
    answer(world, client, *(encoded(b"SCRIPT", b"LOAD", it) for it in TEXTS))


def send_at_once(place, pipelines):
    """Send each pipeline on a connection of its own, all in one turn; return the connections."""
    clients = [place.connect() for _ in pipelines]
    with place.world.acting(place.node_id):
        for client, pipeline in zip(clients, pipelines, strict=True):
            client.client.receive(pipeline)
    return clients


def counts_of(world, client) -> list[int]:
    return [int(it[1:]) for it in answer(world, client).split() if it.startswith(b":")]


@pytest.mark.parametrize("short", [WRITE, SHORT_SCRIPT], ids=["write", "script"])
def test_a_short_request_waits_for_one_slow_script(place, world, short):
    *_, last = send_at_once(place, [*[SLOW] * WORKERS, short])
    assert counts_of(world, last) == [1]


@pytest.mark.parametrize("short", [WRITE, SHORT_SCRIPT], ids=["write", "script"])
def test_a_short_request_stays_behind_the_slow_script_of_its_connection(place, world, short):
    *_, last, _ = send_at_once(place, [*[SLOW] * WORKERS, SLOW + short, short])
    assert counts_of(world, last) == [WORKERS + 1] * 2


@only_in(*FRONTS)
def test_a_request_beyond_a_full_batch_stays_behind_its_slow_script(place, world, monkeypatch):
    monkeypatch.setattr(limits, "RELAY_BATCH_BYTES", 8 * limits.KIB)
    large = encoded(b"SET", b"large", bytes(limits.RELAY_BATCH_BYTES))
    *_, last = send_at_once(place, [*[SLOW] * WORKERS, WRITE, SLOW + large + SHORT_SCRIPT])
    assert counts_of(world, last) == [WORKERS + 1] * 2


def test_scripts_are_told_apart_by_their_sha1(place, world):
    slow, short = (
        encoded(b"EVALSHA", Script.sha1_of(it), b"1", b"runs") for it in (filling(0), COUNT)
    )
    *_, last = send_at_once(place, [*[slow] * WORKERS, short])
    assert counts_of(world, last) == [1]


def test_a_few_slow_scripts_cost_no_extra_batch(place, world):
    *_, last = send_at_once(place, [SLOW, SLOW, SLOW, SHORT_SCRIPT])
    assert counts_of(world, last) == [3]


@only_in(*FRONTS)
def test_a_write_passes_the_pipelines_of_other_connections(place, world):
    *_, last = send_at_once(place, [*[SLOW * 2] * 5, WRITE])
    assert counts_of(world, last) == [1]


def test_requests_that_fill_their_batches_starve_no_slow_script(place, world):
    others = [call(filling(number)) for number in range(1, 4)]
    clients = send_at_once(place, [*[SLOW] * WORKERS, *others])
    overtaken, overtaking = clients[1], clients[-1]
    assert counts_of(world, overtaken) == [3]
    assert counts_of(world, overtaking) > [3]


@only_in("bare-front")
def test_a_write_that_its_batch_has_not_reached_stays_before_later_scripts(place, world):
    other = call(filling(1))
    newcomers = [place.connect() for _ in range(60)]
    relays = world.nodes[place.node_id].relays
    send = relays.send

    def send_and_bring_more(leader, attempt, commands, scripts):
        send(leader, attempt, commands, scripts)
        if newcomers and b"-- 0" not in commands[:400]:  # the batch overtakes
            newcomers.pop().client.receive(other)
            newcomers.pop().client.receive(SLOW)

    relays.send = send_and_bring_more
    *_, last = send_at_once(place, [*[SLOW] * WORKERS, other, WRITE])
    assert counts_of(world, last)[0] <= WORKERS + 1


@only_in("bare-front")
def test_the_turns_of_long_reads_keep_no_closed_connections(place, world, client, monkeypatch):
    answer(world, client, *(encoded(b"SET", b"%1000d" % it, b"v") for it in range(30)))
    monkeypatch.setattr(limits, "REPLY_PIECE_BYTES", 4096)
    for _ in range(5):
        reader = place.connect()
        assert len(answer(world, reader, "KEYS *")) > 30_000
        reader.hang_up()
    queues = world.nodes[place.node_id].relays.queues.values()
    assert max(len(it._served) for it in queues) == 1
