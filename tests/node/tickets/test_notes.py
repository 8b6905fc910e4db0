"""A task of Celery is held in its ticket until its group has seen its note in `unacked`."""

import pytest

from eraft import limits
from eraft._impl import frames
from eraft.node.tickets.verdicts import Verdicts
from tests.jobs.payloads import tag, tagged_celery
from tests.node.relay.fronts import answer, intercept, leader_of, move, release, replies, shard_of
from tests.node.tickets.celery_workers import (
    KOMBU_KEYS,
    STALL_S,
    Worker,
    bystander,
    note,
    pop_first,
    requeue,
    returns,
)
from tests.node.tickets.schedulers import set_redeliver
from tests.node.tickets.workers import FRONT, PRODUCER, counts, pass_time, until_returned
from tests.sim.conversation import encoded

pytestmark = pytest.mark.slow


def until_no_tickets(world):
    world.until(lambda: not shard_of(world).state_machine.tickets.of_fronts, ticks=400)


@pytest.fixture(params=[FRONT, PRODUCER], ids=["one node", "two nodes"])
def worker(request, world):
    """It has noted its first task, and has just got the second."""
    worker = Worker(world, writes_at=request.param)
    worker.take(1)
    worker.note(1)
    worker.take(2)
    return worker


@pytest.mark.parametrize("stall_s", [0, STALL_S])
@pytest.mark.parametrize("end", ["hang-up", "stop", "error", "crash"])
@pytest.mark.parametrize("is_noted", [False, True])
def test_a_task_returns_unless_it_is_noted(world, ask, worker, stall_s, end, is_noted):
    pass_time(world, stall_s)
    if is_noted:
        worker.note(2)
    if end == "hang-up":
        worker.pops.hang_up()
    elif end == "stop":
        with world.acting(FRONT) as node:
            node.leave()
    elif end == "crash":
        world.crash(FRONT)
    else:
        intercept(world, FRONT, frames.RELAY)
        answer(world, world.connect(FRONT), "SET other 1")
    until_no_tickets(world)
    assert ask("LRANGE q 0 -1") == replies([] if is_noted else [tagged_celery(2)])
    is_counted = end == "hang-up" and not is_noted
    assert ask("EXISTS eraft:returns") == replies(int(is_counted))


@pytest.mark.parametrize("keys", [KOMBU_KEYS, [b"q"]], ids=["priorities", "one key"])
@pytest.mark.parametrize("name", [b"BRPOP", b"BLPOP"])
def test_the_first_task_of_a_new_queue_returns_with_all_nodes_up(world, ask, keys, name):
    ask(encoded(b"LPUSH", b"q", tagged_celery(1)))
    assert returns(world, ask, pop_first(world, keys, name))


@pytest.mark.parametrize("change", ["failover", "move", "restart"])
@pytest.mark.parametrize("is_noted", [False, True])
def test_a_group_awaits_a_note_across_its_changes(world, ask, worker, change, is_noted):
    pass_time(world, 1)
    if change == "move":
        move(world)
    else:
        replicas = [it for it, node in world.nodes.items() if shard_of(world).gid in node.replicas]
        for node_id in replicas if change == "restart" else [leader_of(world)]:
            world.crash(node_id)
            world.start(node_id)
        world.until(lambda: leader_of(world))
    pass_time(world, 1)
    if is_noted:
        worker.note(2)
    worker.pops.hang_up()
    until_no_tickets(world)
    assert ask("LLEN q") == replies(0 if is_noted else 1)


def test_a_note_and_its_receipt_are_one_entry(world, worker):
    shard = shard_of(world)
    pass_time(world, 0.2)
    before = shard.applied
    worker.note(2)
    assert (shard.applied, counts(world)) == (before + 1, (0, 0))


def test_no_front_searches_for_notes_or_tells_of_them(world, worker):
    told = intercept(world, PRODUCER, frames.NOTED)
    worker.note(2)
    pass_time(world, 1)
    assert not told
    assert not any(it.relays.on_written for it in world.nodes.values())


@pytest.mark.parametrize(
    "commands",
    [
        [note(3)],
        ["SELECT 1", note(2)],
        ["SET unacked text", note(2)],
        [encoded(b"HDEL", b"unacked", tag(2))],
        [encoded(b"HSET", b"seen", tag(2), b"1")],
        [encoded(b"LPUSH", b"other", tagged_celery(2))],
        [encoded(b"SET", b"comment", note(2))],
    ],
    ids=["another task", "another database", "refused", "removal", "flag", "push", "text"],
)
def test_other_writes_are_no_note(world, worker, commands):
    answer(world, worker.writes, *commands)
    pass_time(world, 1)
    assert counts(world) == (0, 1)


@pytest.mark.parametrize("size", [0, 100_000])
@pytest.mark.parametrize("form", ["alone", "transaction", "script", "token"])
def test_a_note_counts_in_each_form(world, worker, form, size):
    value = b'[%b, "", "q"]' % tagged_celery(2, argsrepr="x" * size)
    command = b"HSET", b"app:unacked", tag(2), value
    sent = {
        "alone": [encoded(*command)],
        "transaction": ["MULTI", "GET a", encoded(*command), "EXEC"],
        "script": [encoded(b"EVAL", b"return redis.call(unpack(ARGV))", b"0", *command)],
        "token": [encoded(b"ERAFT.ONCE", b"app:unacked", b"token", *command)],
    }
    answer(world, worker.writes, *sent[form])
    assert counts(world) == (0, 0)


def test_the_first_note_of_a_requeued_task_does_not_count_again(world, ask, worker):
    worker.note(2)
    job = requeue(world, 2)
    worker.pops.ask("BRPOP q 1")
    world.until(lambda: not worker.pops.client.blocked)
    worker.pops.hang_up()
    until_no_tickets(world)
    assert ask("LRANGE q 0 -1") == replies([job])


def test_a_task_is_still_delivered_if_a_late_note_comes_before_its_reply(world, ask):
    pops = world.connect(FRONT)
    pops.ask("BRPOP q 0")
    pass_time(world, 0.5)
    intercept(world, leader_of(world), frames.TICKETED)
    ask(encoded(b"LPUSH", b"q", tagged_celery(1)), note(1))
    release(world, leader_of(world))
    world.until(lambda: pops.received)
    assert pops.received == replies([b"q", tagged_celery(1)])


def test_a_task_returns_if_its_worker_stalls_for_too_long(monkeypatch, world, ask, worker):
    monkeypatch.setattr(limits, "TICKET_NOTE_S", 2)
    until_no_tickets(world)
    assert ask("LLEN q", "HVALS eraft:returns") == replies(1, [b"1"])


def test_the_wait_for_a_note_outlasts_a_workers_retries_at_a_frozen_node():
    retries, timeout_s = 12, 70
    assert retries * timeout_s < limits.TICKET_NOTE_S


def test_a_held_task_costs_no_verdicts_while_it_runs(monkeypatch, world, worker):
    pass_time(world, 1)
    monkeypatch.delattr(Verdicts, "_may_have_turned_away")
    pass_time(world, 5)
    assert counts(world) == (0, 1)


def test_a_note_for_one_of_two_copies_confirms_neither(world, ask, worker):
    other = Worker(world)
    other.take(2, b"other")
    other.note(2)
    assert counts(world) == (0, 2)
    other.take(3, b"other")
    other.note(3)
    worker.pops.hang_up()
    until_returned(world)
    assert ask("LLEN q", "LLEN other", "HGET eraft:notes other") == replies(1, 0, b"1")


def test_a_copy_takes_its_note_once_the_older_copy_has_returned(world, ask, worker):
    other = Worker(world)
    other.take(2, b"other")
    worker.pops.hang_up()
    world.until(lambda: counts(world) == (0, 1))
    other.note(2)
    other.pops.hang_up()
    until_no_tickets(world)
    assert ask("LLEN q", "LLEN other") == replies(1, 0)


def test_a_repeated_note_does_not_confirm_the_copy_in_another_queue(world, ask):
    first, second = Worker(world), Worker(world)
    first.take(1, b"other")
    first.note(1)
    second.take(1)
    first.note(1)
    assert returns(world, ask, second.pops)


def test_a_new_queue_is_held_in_one_pop_with_a_queue_without_notes(world, ask):
    ask("HSET eraft:notes reports 0", encoded(b"LPUSH", b"q", tagged_celery(1)))
    assert returns(world, ask, pop_first(world, [b"reports", b"q"]))


def test_a_new_priority_of_a_queue_with_notes_is_held_and_marked(world, ask, worker):
    worker.note(2)
    ask(encoded(b"LPUSH", KOMBU_KEYS[1], tagged_celery(3)))
    for _ in range(3):
        pop_first(world).hang_up()
        until_returned(world)
    pop_first(world)
    ask(note(3))
    assert ask(encoded(b"HGET", b"eraft:notes", KOMBU_KEYS[1])) == replies(b"1")


@pytest.mark.parametrize(
    ("key", "message"),
    [
        (b"x.reply.celery.pidbox", tagged_celery(1)),
        (b"results", tagged_celery(1).replace(b'"task"', b'"kind"')),
    ],
    ids=["remote control", "result"],
)
def test_other_messages_of_celery_are_not_held(world, ask, key, message):
    ask(encoded(b"LPUSH", key, message))
    pop_first(world, [key])
    pass_time(world, 1)
    assert ask("EXISTS eraft:notes") == replies(0)
    assert not shard_of(world).state_machine.tickets.of_fronts


@pytest.mark.parametrize("has_outage", [False, True])
def test_consumers_without_notes_repeat_only_the_first_task_of_a_queue(world, ask, has_outage):
    if has_outage:
        world.crash(bystander(world))
    ask(encoded(b"LPUSH", b"q", tagged_celery(1)))
    assert returns(world, ask, pop_first(world))
    assert not returns(world, ask, pop_first(world))
    ask(encoded(b"LPUSH", b"q", tagged_celery(2)))
    assert not returns(world, ask, pop_first(world), after_s=0)
    found = ask("HGET eraft:notes q", "LRANGE eraft:dead:q 0 -1")
    assert found == replies(b"0", [tagged_celery(1)])


def test_a_consumer_that_pops_again_without_a_note_repeats_no_task(world, ask):
    worker = Worker(world)
    worker.take(1)
    answer(world, worker.pops, "BRPOP q 0.1")
    worker.take(2)
    assert not returns(world, ask, worker.pops, after_s=0)
    assert ask("KEYS *", "HGET eraft:notes q") == replies([b"eraft:notes"], b"0")


def test_the_first_note_protects_a_queue_that_was_marked_as_one_without(world, ask):
    ask("HSET eraft:notes q 0")
    worker = Worker(world)
    worker.take(1)
    worker.note(1)
    worker.take(2)
    assert returns(world, ask, worker.pops)


def test_a_mark_that_a_client_has_set_protects_the_next_task(world, ask):
    ask("HSET eraft:notes q 0", encoded(b"LPUSH", b"q", tagged_celery(1), tagged_celery(2)))
    pop_first(world)
    ask("HSET eraft:notes q 1")
    for _ in range(3):
        assert returns(world, ask, pop_first(world), after_s=0)


def test_a_pop_without_a_note_does_not_take_the_mark_away(world, ask, worker):
    worker.take(3)
    assert returns(world, ask, worker.pops)
    assert ask("HGET eraft:notes q") == replies(b"1")


def test_without_redelivery_no_queue_is_taken_for_one_without_notes(world, ask):
    set_redeliver(world, ask, "never")
    world.until(lambda: not shard_of(world).rows.max_returns)
    worker = Worker(world)
    worker.take(1)
    worker.note(1)
    until_no_tickets(world)
    assert ask("EXISTS eraft:notes") == replies(0)


def test_a_flush_ends_the_wait_for_a_note(world, ask, worker):
    ask("FLUSHDB")
    worker.pops.hang_up()
    until_no_tickets(world)
    assert ask("DBSIZE") == replies(0)
    assert not shard_of(world).rows.unnoted
