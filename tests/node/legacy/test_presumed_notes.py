"""The first job of a connection, whose note a front presumes from the way it is popped."""

import pytest

from eraft import limits
from eraft.node.legacy import front_notes
from tests.jobs.payloads import tag, tagged_celery
from tests.node.relay.fronts import answer, replies
from tests.node.tickets.celery_workers import (
    KOMBU_KEYS,
    STALL_S,
    bystander,
    note,
    pop_first,
    requeue,
    returns,
)
from tests.node.tickets.schedulers import set_redeliver
from tests.node.tickets.workers import FRONT, PRODUCER, Socket, counts, pass_time, until_returned
from tests.sim.conversation import encoded

pytestmark = pytest.mark.slow


@pytest.fixture
def outage(world):
    world.crash(bystander(world))
    pass_time(world, limits.LEAD_STALE_S + 1)


@pytest.mark.parametrize("has_outage", [False, True])
def test_a_first_job_returns_only_if_a_node_was_down_meanwhile(world, ask, has_outage):
    ask(encoded(b"LPUSH", b"q", tagged_celery(1)))
    pops = pop_first(world)
    pass_time(world, 1)
    if has_outage:
        world.crash(node_id := bystander(world))
        pass_time(world, STALL_S)
        world.start(node_id)
    assert returns(world, ask, pops) == has_outage


@pytest.mark.parametrize("after_s", [0, limits.TICKET_STALL_S - 0.25])
@pytest.mark.usefixtures("outage")
def test_a_job_returns_only_once_if_its_workers_leave_before_any_timeout(world, ask, after_s):
    ask(encoded(b"LPUSH", b"q", tagged_celery(1)))
    assert returns(world, ask, pop_first(world), after_s)
    assert not returns(world, ask, pop_first(world), after_s)


@pytest.mark.parametrize("change", ["crash", "silence", "start"])
def test_a_first_job_returns_once_if_a_node_changes_as_its_worker_leaves(world, ask, change):
    node_id = bystander(world)
    if change == "start":
        world.crash(node_id)
        pass_time(world, STALL_S)
    ask(encoded(b"LPUSH", b"q", tagged_celery(1)))
    pops = pop_first(world)
    {"crash": world.crash, "silence": world.isolate, "start": world.start}[change](node_id)
    pops.hang_up()
    until_returned(world)
    pass_time(world, 1)  # a node that has started catches up
    assert ask("LLEN q") == replies(1)
    assert not returns(world, ask, pop_first(world), after_s=0)


@pytest.mark.parametrize("keys", [KOMBU_KEYS, (b"p", b"q", b"p:1", b"q:1")], ids=["default", "sep"])
@pytest.mark.parametrize("noted_at", [None, FRONT, PRODUCER])
@pytest.mark.usefixtures("outage")
def test_the_first_job_of_a_worker_returns_unless_it_is_noted(world, ask, keys, noted_at):
    ask(encoded(b"LPUSH", b"q", tagged_celery(1)))
    pops = pop_first(world, keys)
    pass_time(world, STALL_S)
    if noted_at:
        answer(world, world.connect(noted_at), note(1))
        world.settle()
    assert returns(world, ask, pops, after_s=0) == (noted_at is None)


@pytest.mark.parametrize(
    ("name", "keys", "task"),
    [
        (b"BLPOP", KOMBU_KEYS, "send"),
        (b"BRPOP", KOMBU_KEYS, None),
        (b"BRPOP", (b"q", b"q2", b"q:low", b"p:1"), "send"),
    ],
    ids=["another command", "no task", "no priorities"],
)
@pytest.mark.usefixtures("outage")
def test_other_programs_keep_their_first_message(world, ask, name, keys, task):
    ask(encoded(b"LPUSH", b"q", tagged_celery(1, task=task)))
    assert not returns(world, ask, pop_first(world, keys, name))


@pytest.mark.usefixtures("outage")
def test_the_second_job_is_awaited_without_news_of_the_first_note(world, ask):
    ask(encoded(b"LPUSH", b"q", tagged_celery(1), tagged_celery(2)))
    pops = pop_first(world)
    pops.ask(encoded(b"BRPOP", *KOMBU_KEYS, b"1"))
    world.until(lambda: not pops.client.blocked)
    assert returns(world, ask, pops)
    assert ask("LINDEX q 0") == replies(tagged_celery(2))


def test_a_tag_that_no_note_could_match_is_not_awaited(world, ask):
    ask(encoded(b"LPUSH", b"q", tagged_celery(1).replace(tag(1), b"a" * 32)))
    pop_first(world)
    pass_time(world, 1)
    assert counts(world) == (0, 0)


@pytest.mark.usefixtures("outage")
def test_a_job_that_kills_each_worker_returns_only_so_often_since_its_last_note(world, ask):
    ask(encoded(b"LPUSH", b"q", tagged_celery(1)))
    pop_first(world), answer(world, world.connect(FRONT), note(1)), requeue(world, 1)
    for _ in range(front_notes.PRESUMED_RETURNS):
        assert returns(world, ask, pop_first(world))
    assert not returns(world, ask, pop_first(world))


@pytest.mark.usefixtures("outage")
def test_only_the_latest_first_jobs_are_counted(monkeypatch, world, ask):
    monkeypatch.setattr(front_notes, "PRESUMED_RETURNS", 2)
    monkeypatch.setattr(front_notes, "RETURNED_TASKS", 2)
    returned = []
    for number in 1, 2, 1, 3, 1, 2, 2, 2:
        ask("DEL q"), ask(encoded(b"LPUSH", b"q", tagged_celery(number)))
        returned.append(returns(world, ask, pop_first(world)))
    assert returned == [True, True, True, True, False, True, True, False]


@pytest.mark.usefixtures("outage")
def test_confirmed_jobs_do_not_displace_the_count_of_a_returned_one(monkeypatch, world, ask):
    monkeypatch.setattr(front_notes, "RETURNED_TASKS", 1)
    ask(encoded(b"LPUSH", b"q", tagged_celery(1)))
    assert returns(world, ask, pop_first(world), after_s=0)
    ask(encoded(b"LPUSH", b"p", tagged_celery(2)))
    answer(world, pop_first(world, (b"p", b"p:3")), "BRPOP none 0.01")
    assert not returns(world, ask, pop_first(world), after_s=0)


@pytest.mark.usefixtures("outage")
def test_a_return_for_another_cause_leaves_a_job_its_return_for_a_note(world, ask):
    ask(encoded(b"LPUSH", b"q", tagged_celery(1)))
    pops = world.connect(FRONT)
    pops.client.session.socket = Socket()  # its machine is dead
    pops.ask(encoded(b"BRPOP", *KOMBU_KEYS, b"1"))
    world.until(lambda: not pops.client.blocked)
    assert returns(world, ask, pops, after_s=0)
    assert returns(world, ask, pop_first(world), after_s=0)


@pytest.mark.usefixtures("outage")
def test_each_queue_with_the_same_tag_has_its_own_return(world, ask):
    ask(encoded(b"LPUSH", b"p", tagged_celery(1)))
    pop_first(world, (b"p", b"p:3")).hang_up()
    until_returned(world)
    assert ask("LLEN p") == replies(1)
    ask(encoded(b"LPUSH", b"q", tagged_celery(1)))
    assert returns(world, ask, pop_first(world), after_s=0)


def test_a_script_keeps_its_first_jobs(world, ask):
    set_redeliver(world, ask, "all")
    ask(encoded(b"LPUSH", b"q", tagged_celery(1), tagged_celery(2)))
    pops = world.connect(FRONT)
    answer(world, pops, encoded(b"EVAL", b"return redis.call('RPOP', KEYS[1], 2)", b"1", b"q"))
    pops.hang_up()
    until_returned(world)
    assert ask("LLEN q") == replies(0)


def test_a_first_job_returns_if_its_front_stops(world, ask):
    ask(encoded(b"LPUSH", b"q", tagged_celery(1)))
    pop_first(world)
    pass_time(world, 1)
    with world.acting(FRONT) as node:
        node.leave()
    until_returned(world)
    assert ask("LLEN q") == replies(1)


def test_news_of_a_failure_is_awaited_from_the_hang_up_on(world, ask):
    ask(encoded(b"LPUSH", b"q", tagged_celery(1)))
    pops = pop_first(world)
    pass_time(world, STALL_S)
    pops.hang_up()
    world.isolate(bystander(world))
    until_returned(world)
    assert ask("LLEN q") == replies(1)


def test_a_first_job_returns_if_one_node_comes_up_as_another_goes_down(world, ask):
    world.crash(node_id := bystander(world))
    pass_time(world, 1)
    ask(encoded(b"LPUSH", b"q", tagged_celery(1)))
    assert returns(world, ask, pop_first(world), after_s=0)
    pops = pop_first(world)
    world.start(node_id)
    world.run_for(1000)  # it is up, but no tick has seen that yet
    world.crash(PRODUCER)
    pops.hang_up()
    until_returned(world)
    assert answer(world, world.connect(FRONT), "LLEN q") == replies(1)


def test_a_first_job_returns_if_another_node_begins_to_stop(world, ask):
    ask(encoded(b"LPUSH", b"q", tagged_celery(1)))
    pops = pop_first(world)
    with world.acting(bystander(world)) as node:
        node.leave()
    assert returns(world, ask, pops, after_s=0)


@pytest.mark.usefixtures("outage")
def test_each_database_with_the_same_tag_has_its_own_return(world, ask):
    other = world.connect(FRONT)
    answer(world, other, "SELECT 1", encoded(b"LPUSH", b"q", tagged_celery(1)))
    answer(world, other, encoded(b"BRPOP", *KOMBU_KEYS, b"1"))
    other.hang_up()
    pass_time(world, STALL_S)
    assert ask("SELECT 1", "LLEN q", "SELECT 0") == b"+OK\r\n:1\r\n+OK\r\n"
    ask(encoded(b"LPUSH", b"q", tagged_celery(1)))
    assert returns(world, ask, pop_first(world), after_s=0)


@pytest.mark.usefixtures("outage")
def test_a_note_resets_the_count_of_returns(monkeypatch, world, ask):
    monkeypatch.setattr(front_notes, "PRESUMED_RETURNS", 1)
    ask(encoded(b"LPUSH", b"q", tagged_celery(1)))
    assert returns(world, ask, pop_first(world))
    pop_first(world), answer(world, world.connect(FRONT), note(1)), until_returned(world)
    requeue(world, 1)
    assert returns(world, ask, pop_first(world))


@pytest.mark.usefixtures("outage")
def test_a_return_from_a_worker_that_writes_notes_is_not_counted(world, ask):
    ask(encoded(b"LPUSH", b"q", tagged_celery(1), tagged_celery(2)))
    pops = pop_first(world)
    answer(world, world.connect(FRONT), note(1))
    answer(world, pops, encoded(b"BRPOP", *KOMBU_KEYS, b"1"))
    assert returns(world, ask, pops, after_s=0)
    assert returns(world, ask, pop_first(world), after_s=0)


def test_a_return_is_counted_though_all_nodes_are_up_again(monkeypatch, world, ask):
    monkeypatch.setattr(front_notes, "PRESUMED_RETURNS", 1)
    ask(encoded(b"LPUSH", b"q", tagged_celery(1)))
    returned = []
    for _ in range(2):
        pops = pop_first(world)
        world.crash(node_id := bystander(world))
        pass_time(world, STALL_S)
        world.start(node_id)
        returned.append(returns(world, ask, pops))
    assert returned == [True, False]


@pytest.mark.usefixtures("outage")
def test_a_job_returns_again_if_another_front_has_had_its_note_meanwhile(world, ask):
    ask(encoded(b"LPUSH", b"q", tagged_celery(1)))
    assert returns(world, ask, pop_first(world), after_s=0)
    ask(encoded(b"BRPOP", *KOMBU_KEYS, b"1"))
    ask(note(1)), until_returned(world), requeue(world, 1)
    assert returns(world, ask, pop_first(world), after_s=0)


@pytest.mark.usefixtures("outage")
def test_the_returns_of_two_copies_of_a_job_add_up(monkeypatch, world, ask):
    monkeypatch.setattr(front_notes, "PRESUMED_RETURNS", 2)
    ask(encoded(b"LPUSH", b"q", tagged_celery(1), tagged_celery(1)))
    first, second = pop_first(world), pop_first(world)
    first.hang_up(), second.hang_up()
    until_returned(world)
    assert ask("LLEN q") == replies(2)
    ask("LTRIM q 0 0")
    assert not returns(world, ask, pop_first(world))
