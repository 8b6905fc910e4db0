"""A worker's next pop skips dispatch, and still meets all of its rules."""

import pytest

from eraft import limits
from eraft._impl import frames
from tests.node.relay.fronts import OK, answer, intercept, release, replies
from tests.node.tickets.workers import (
    FRONT,
    JOB,
    NULL,
    PRODUCER,
    counts,
    let_tickets_be_logged,
    pass_time,
    standalone,
)
from tests.sim.conversation import encoded

POP = encoded(b"BLPOP", b"q", b"1")


@pytest.fixture
def world():
    return standalone()


@pytest.fixture
def operator(world):
    return world.connect(PRODUCER)


@pytest.fixture
def worker(world, operator):
    """Has had one of three jobs."""
    answer(world, operator, "ACL SETUSER w on nopass ~* &* +@all", "RPUSH q a a a")
    client = world.connect(FRONT)
    world.until(lambda: answer(world, client, "AUTH w any") == OK)
    assert answer(world, client, POP) == JOB
    return client


@pytest.mark.parametrize("pop", [POP, POP.lower()])
def test_it_is_admitted_once_and_counted_each_time(world, worker, pop):
    blocked = worker.client.repeated
    assert answer(world, worker, pop, pop) == JOB * 2
    assert worker.client.repeated is blocked is not None
    assert b"cmdstat_blpop:calls=3," in answer(world, worker, "INFO commandstats")


def test_each_has_its_whole_timeout(world, worker, operator):
    answer(world, operator, "DEL q")
    for _ in range(2):
        pass_time(world, 2)
        worker.received = b""
        worker.send(POP)
        pass_time(world, 0.7)
        assert not worker.received
        world.until(lambda: worker.received == NULL)


def test_an_error_of_client_unblock_is_not_that_of_the_next(world, operator):
    worker, move = world.connect(FRONT), "BLMOVE q d LEFT LEFT 0.2"
    worker.send(move)
    let_tickets_be_logged(world)
    answer(world, world.connect(FRONT), f"CLIENT UNBLOCK {worker.client.session.id} ERROR")
    assert answer(world, worker).startswith(b"-UNBLOCKED")
    assert answer(world, worker, move) in (NULL, replies(None))


@pytest.mark.parametrize("rule", ["-blpop", "resetkeys ~other"])
def test_its_user_may_have_lost_the_permission(world, worker, operator, rule):
    before = worker.client.session.account
    answer(world, operator, f"ACL SETUSER w {rule}")
    world.until(lambda: worker.client.session.account is not before)
    assert answer(world, worker, POP).startswith(b"-NOPERM")
    assert counts(world)[0] == 0
    assert answer(world, operator, "LLEN q") == replies(2)


def test_it_pops_from_the_present_database(world, worker):
    assert answer(world, worker, "SELECT 1", "RPUSH q b") == OK + replies(1)
    assert answer(world, worker, POP) == replies([b"q", b"b"])


def test_a_transaction_queues_it(world, worker):
    assert answer(world, worker, "MULTI", POP, "EXEC") == OK + b"+QUEUED\r\n*1\r\n" + JOB


def test_it_stays_behind_the_writes_of_its_pipeline(world, worker):
    assert answer(world, worker, "LPUSH q b", POP) == replies(3, [b"q", b"b"])


def test_it_does_not_overtake_a_write_whose_frame_is_lost(world, worker):
    intercept(world, FRONT, frames.RELAY)
    worker.ask("LPUSH q b", POP)
    release(world, FRONT)
    assert answer(world, worker) == replies(3, [b"q", b"b"])


def test_a_pause_holds_it_and_a_monitor_sees_it(world, worker):
    operator, monitor = world.connect(FRONT), world.connect(FRONT)
    answer(world, operator, "CLIENT PAUSE 60000 WRITE")
    worker.send(POP)
    pass_time(world, 0.3)
    assert not worker.received
    answer(world, operator, "CLIENT UNPAUSE")
    assert answer(world, worker) == JOB
    monitor.ask("MONITOR")
    assert answer(world, worker, POP) == JOB
    world.until(lambda: b'"BLPOP"' in monitor.received)


def test_it_needs_room_for_its_keys(world, worker, monkeypatch):
    monkeypatch.setattr(limits, "WAITED_KEYS", 0)
    assert b"can wait for at most" in answer(world, worker, POP)


def test_each_read_from_the_end_of_a_stream_finds_that_anew(world, operator):
    reader = world.connect(FRONT)
    for seen, missed in ("1-1", "2-1"), ("3-1", "4-1"):
        reader.send("XREAD BLOCK 0 STREAMS s $")
        world.until(lambda: counts(world)[0] == 1)
        answer(world, operator, f"XADD s {seen} f v")
        assert answer(world, reader) == replies([[b"s", [[seen.encode(), [b"f", b"v"]]]]])
        answer(world, operator, f"XADD s {missed} f v")


def test_a_plain_pop_takes_a_ticket_only_while_the_setting_says_so(world, worker):
    for setting, tickets in ("all", 1), ("blocking", 0):
        assert answer(world, worker, f"CONFIG SET redeliver {setting}") == OK
        pass_time(world, 2)
        assert answer(world, worker, "LPOP q") == replies(b"a")
        assert counts(world) == (0, tickets)


def test_it_keeps_no_closed_connection_in_memory(world, worker):
    connection = worker.client
    worker.hang_up()
    world.settle()
    assert connection.repeated is None
