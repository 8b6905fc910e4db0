"""With `redeliver all`, a script whose only write removes the element that it returns."""

import pytest

from eraft import features, limits
from eraft._impl import frames
from eraft.scripting import Script
from tests.node.relay.fronts import answer, intercept, leader_of, move, release, replies
from tests.node.tickets.schedulers import (
    ALL,
    FILL,
    LIBRARY,
    READ,
    REST,
    SIDEKIQ_6,
    SIDEKIQ_7,
    A,
    B,
    script,
    set_redeliver,
)
from tests.node.tickets.workers import FRONT, counts, mute, pass_time, until_returned, worker
from tests.sim import opening
from tests.sim.conversation import encoded

pytestmark = pytest.mark.slow


@pytest.fixture
def client(world, ask):
    """A scheduler at the front. Two jobs are due."""
    set_redeliver(world, ask, "all")
    ask(FILL)
    return world.connect(FRONT)


def lose_answers(world):
    return intercept(world, leader_of(world), frames.RELAYED)


@pytest.mark.parametrize(
    "command",
    [
        script(),
        script(SIDEKIQ_7),
        encoded(b"EVALSHA", Script.sha1_of(SIDEKIQ_6), b"1", b"z", b"5"),
        "FCALL due 1 z 5",
    ],
    ids=["EVAL", "Sidekiq 7", "EVALSHA", "FCALL"],
)
def test_a_job_returns_with_its_score_if_the_front_restarts_within_the_grace(
    world, ask, client, command
):
    load = encoded(b"FUNCTION", b"LOAD", LIBRARY % SIDEKIQ_6)
    answer(world, client, encoded(b"SCRIPT", b"LOAD", SIDEKIQ_6), load)
    assert (answer(world, client, command), ask(READ), counts(world)) == (A, REST, (0, 1))
    world.crash(FRONT)
    world.start(FRONT)
    world.until(lambda: world.nodes[FRONT].router.standalone)
    assert answer(world, world.connect(FRONT), script(), script()) == B + A


@pytest.mark.ci
def test_a_job_returns_if_the_front_dies_before_it_has_the_reply(world, ask, client):
    lose_answers(world)
    client.send(script())
    world.until(lambda: counts(world) == (0, 1))
    world.crash(FRONT)
    release(world, leader_of(world))
    until_returned(world)
    assert ask(READ) == ALL


def test_the_next_pop_and_the_end_of_the_grace_confirm(world, ask, client):
    assert (answer(world, client, script()), answer(world, client, script())) == (A, B)
    pass_time(world, 0.1)
    assert counts(world) == (0, 1)
    until_returned(world)
    assert ask(READ) == replies([b"late", b"99"])


@pytest.mark.parametrize(
    ("text", "tickets"),
    [
        (b"return redis.call('zpopmin', 'z')", 1),
        (b"return redis.call('lmpop', 2, 'none', 'l', 'left', 'count', 2)", 1),
        (b"return {redis.call('rpop', 'l'), redis.call('llen', 'l')}", 1),
        (b"redis.pcall('incr', 'l') return redis.call('lpop', 'l')", 1),
        (b"redis.call('zrem', 'z', 'a', 'b') return {'b', 'a'}", 1),
        (b"redis.call('zrem', 'z', 'a', 'b') return 'a'", 0),
        (b"redis.call('zrem', 'z', 'none') return 'none'", 0),
        (b"return redis.call('zrem', 'z', 'a')", 0),
        (b"redis.call('lpop', 'l') return redis.call('lindex', 'l', 0)", 0),
        (b"return redis.call('lpop', 'none')", 0),
        (b"return redis.call('rpoplpush', 'l', 'active')", 0),
        (b"local job = redis.call('lpop', 'l') redis.call('set', 'lock', job) return job", 0),
    ],
)
def test_only_a_script_that_returns_what_its_one_write_removes_takes_a_ticket(
    world, ask, client, text, tickets
):
    ask("SELECT 1", FILL, "RPUSH l x y z")
    expected = ask("MULTI", script(text), "EXEC").removeprefix(b"+OK\r\n+QUEUED\r\n*1\r\n")
    ask("SELECT 0", "RPUSH l x y z")
    assert (answer(world, client, script(text)), counts(world)) == (expected, (0, tickets))
    assert len(world.nodes[FRONT].service.tickets.sessions) == tickets


@pytest.mark.parametrize(
    "commands",
    [
        ("MULTI", script(), "EXEC"),
        (encoded(b"ERAFT.ONCE", b"z", b"token", b"EVAL", SIDEKIQ_6, b"1", b"z", b"5"),),
    ],
    ids=["transaction", "token"],
)
def test_a_script_within_another_request_takes_no_ticket(world, ask, client, commands):
    assert answer(world, client, *commands).endswith(A)
    assert (ask(READ), counts(world)) == (REST, (0, 0))


def test_a_node_that_has_missed_a_change_of_the_setting_still_sets_it(world, ask, client):
    world.isolate(FRONT)
    assert ask("CONFIG SET redeliver blocking") == b"+OK\r\n"
    client.send("CONFIG SET redeliver all")
    world.settle()
    world.heal()
    assert answer(world, client) == b"+OK\r\n"
    assert b"all" in ask("CONFIG GET redeliver")


@pytest.mark.parametrize("mode", ["blocking", "never"])
def test_scripts_take_no_tickets_with_another_setting(world, ask, client, mode):
    set_redeliver(world, ask, mode)
    assert (answer(world, client, script()), counts(world)) == (A, (0, 0))


def test_scripts_take_no_tickets_before_the_upgrade_is_finished(monkeypatch):
    monkeypatch.setattr("tests.sim.world.PROTOCOL", features.SCRIPT_TICKETS - 1)
    world = opening.opened(mode="standalone")
    client = world.connect(1)
    set_redeliver(world, lambda line: answer(world, client, line), "all")
    assert answer(world, client, FILL, script()).endswith(A)
    assert counts(world) == (0, 0)


def test_a_pipeline_keeps_its_order(world, client):
    found = answer(world, client, script(), "ZADD z 0 a", script(), script(), "ZCARD z", script())
    assert found == replies(b"a", 1, b"a", b"b", 1, None)


@pytest.mark.parametrize("fault", ["lost answer", "death", "move"])
def test_a_repeated_batch_neither_loses_nor_doubles(world, ask, client, fault):
    leader = leader_of(world)
    lose_answers(world)
    client.send(script())
    world.until(lambda: counts(world) == (0, 1))
    if fault == "death":
        world.crash(leader)
    else:
        if fault == "move":
            move(world)
        release(world, leader)
    assert answer(world, client) == A
    until_returned(world)
    assert ask(READ) == REST


@pytest.mark.ci
@pytest.mark.parametrize("is_last", [True, False])
def test_a_script_whose_job_has_returned_meanwhile_runs_again_unless_it_was_overtaken(
    world, ask, client, is_last
):
    client.client.session.patience_s = 3 * limits.EVICT_FILLED_S
    lose_answers(world)
    client.send(script(), *() if is_last else ("SET k v",))
    world.until(lambda: counts(world) == (0, 1))
    world.paused.add(FRONT)
    release(world, leader_of(world))
    until_returned(world)
    assert ask("ZPOPMIN z") == replies([b"a", b"1.5"])
    world.paused.clear()
    world.until(lambda: client.received)
    assert answer(world, client).startswith(B if is_last else b"-TRYAGAIN")
    assert ask("ZCARD z") == replies(1 if is_last else 2)


@pytest.mark.parametrize("end", ["timeout", "hang-up"])
def test_a_job_returns_at_once_if_its_client_waits_no_longer(world, ask, client, end):
    worker(world, "BLPOP other 0")  # so the front is never evicted
    lose_answers(world)
    client.send(script())
    world.until(lambda: counts(world) == (1, 1))
    if end == "timeout":
        world.until(lambda: client.received.startswith(b"-TIMEOUT"))
    else:
        client.hang_up()
    release(world, leader_of(world))
    world.until(lambda: counts(world) == (1, 0))
    assert ask(READ) == ALL


def test_a_job_waits_for_the_lease_and_returns_if_that_does_not_come(world, ask, client):
    mute(world)
    assert answer(world, client, script()).startswith(b"-CLUSTERDOWN")
    release(world, FRONT)
    world.until(lambda: counts(world) == (0, 0))
    assert ask(READ) == ALL


def test_a_node_that_stops_serves_a_scheduler_within_its_grace_but_no_further_pop(
    world, ask, client
):
    assert answer(world, client, script()) == A
    with world.acting(FRONT):
        world.nodes[FRONT].leave()
    assert answer(world, client, "LPUSH q a") == replies(1)
    client.send(script())
    world.until(lambda: world.nodes[FRONT].left and client.closed)
    assert (client.received, counts(world), ask(READ)) == (b"", (0, 0), REST)


@pytest.mark.parametrize("first", ["LPUSH q x", script()], ids=["push", "pop"])
def test_a_node_that_stops_finishes_a_pipeline_that_ends_with_a_pop(world, ask, client, first):
    client.send(first, script())
    with world.acting(FRONT):
        world.nodes[FRONT].leave()
    world.until(lambda: world.nodes[FRONT].left and client.closed)
    assert client.received == (replies(b"a", b"b") if first == script() else replies(1, b"a"))


def test_a_node_that_stops_sends_no_job_to_a_scheduler_that_it_has_dismissed(world, ask, client):
    lose_answers(world)
    client.send(script())
    world.settle()
    with world.acting(FRONT):
        world.nodes[FRONT].leave()
    world.until(lambda: client.closed)
    release(world, leader_of(world))
    world.until(lambda: world.nodes[FRONT].left)
    until_returned(world)
    assert (client.received, ask(READ)) == (b"", ALL)


def test_a_node_that_leads_keeps_a_ticket_of_which_it_has_not_heard_yet(world, ask, client):
    leader = leader_of(world)
    client = world.connect(leader)
    lose_answers(world)
    client.send(script())
    pass_time(world, 1)
    release(world, leader)
    assert answer(world, client) == A


def test_a_transaction_does_not_take_the_ticket_of_the_script_before_it(world, ask, client):
    answer(world, client, script(key=b"empty"))
    lose_answers(world)
    world.connect(FRONT).ask("SET k v")  # so that the next two share a batch
    world.connect(FRONT).ask(script(key=b"empty"))
    client.ask("MULTI", script(), "EXEC")
    release(world, leader_of(world))
    assert answer(world, client).endswith(b"+QUEUED\r\n" + replies([b"a"]))
    assert (ask(READ), counts(world)) == (REST, (0, 0))
