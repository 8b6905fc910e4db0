"""Which returns a front lets count, and what an operator sees of a job that is set aside."""

import json

import pytest

from eraft import features, limits
from eraft.node.relay.relay_frames import decode_command
from eraft.shardkv.tickets.messages import BACK_AT, decode_serials, split_cause
from eraft.shardkv.urgency import Urgency
from tests.jobs.payloads import tagged_celery
from tests.node.relay.fronts import answer, leader_of, replies, shard_of
from tests.node.tickets.celery_workers import pop_first
from tests.node.tickets.workers import (
    FRONT,
    PRODUCER,
    Socket,
    mute,
    pass_time,
    standalone,
    until_returned,
)
from tests.sim.conversation import encoded

pytestmark = pytest.mark.slow

LARGE = b"x" * limits.COUNTED_JOB_BYTES


def set_max_returns(world, ask, count):
    assert ask(f"CONFIG SET max-returns {count}") == b"+OK\r\n"
    world.until(lambda: shard_of(world).rows.max_returns == count)


def begin_to_read(world, acknowledged_bytes, is_sent=True, earlier_bytes=0):
    """Return a worker whose machine has acknowledged only the start of its reply."""
    worker = world.connect(FRONT)
    socket = worker.client.session.socket = Socket(earlier_bytes, earlier_bytes)

    def on_written():
        socket.written_bytes = earlier_bytes + len(LARGE)
        socket.acknowledged_bytes = earlier_bytes + acknowledged_bytes

    worker.on_written = on_written
    if not is_sent:
        worker.take = lambda: None
    worker.ask("BRPOP q 1")
    world.until(lambda: not worker.client.blocked)
    return worker


def test_a_task_that_is_never_noted_is_set_aside_after_ten_returns(world, ask, caplog):
    ask("HSET eraft:notes q 1", encoded(b"LPUSH", b"q", tagged_celery(1), tagged_celery(2)))
    for _ in range(11):
        assert ask("LLEN q") == replies(2)
        pop_first(world).hang_up()
        until_returned(world)
    found = ask("LRANGE q 0 -1", "LRANGE eraft:dead:q 0 -1", "EXISTS eraft:returns")
    assert found == replies([tagged_celery(2)], [tagged_celery(1)], 0)
    record = json.loads(ask("HVALS eraft:reasons:q").splitlines()[-1])
    assert (record["reason"], record["returns"], record["command"]) == ("unnoted", 10, "RPUSH")
    [line] = [it for it in caplog.messages if "set aside" in it]
    assert '"q" is set aside after 10 returns: workers of Celery popped the job, but never' in line


def test_the_count_outlasts_leaders_and_fronts(world, ask):
    set_max_returns(world, ask, 2)
    ask("HSET eraft:notes q 1", encoded(b"LPUSH", b"q", tagged_celery(1)))
    for node_id in FRONT, PRODUCER, FRONT:
        assert ask("LLEN q") == replies(1)
        pops = world.connect(node_id)
        answer(world, pops, "BRPOP q 1")
        pops.hang_up()
        until_returned(world)
        world.crash(leader := leader_of(world))
        world.start(leader)
        pass_time(world, 3)
    assert ask("LLEN q", "LLEN eraft:dead:q") == replies(0, 1)


@pytest.mark.parametrize("is_sent", [False, True], ids=["in the node", "in the kernel"])
@pytest.mark.parametrize("end", ["hang-up", "silence"])
@pytest.mark.parametrize("acknowledged_bytes", [0, 1])
def test_an_unread_job_counts_only_if_a_part_has_arrived(
    world, ask, end, is_sent, acknowledged_bytes
):
    ask(encoded(b"LPUSH", b"q", LARGE))
    worker = begin_to_read(world, acknowledged_bytes, is_sent)
    if end == "hang-up":
        worker.hang_up()
    until_returned(world)
    assert ask("LLEN q", "HLEN eraft:returns") == replies(1, acknowledged_bytes)


def test_earlier_replies_of_a_connection_are_no_part_of_an_unread_job(world, ask):
    ask(encoded(b"LPUSH", b"q", LARGE))
    begin_to_read(world, 0, earlier_bytes=100).hang_up()
    until_returned(world)
    assert ask("LLEN q", "EXISTS eraft:returns") == replies(1, 0)


def test_a_front_names_no_cause_while_a_replica_could_take_it_for_another_ticket():
    world = standalone(protocol=features.COUNTED_RETURNS - 1)
    answer(world, world.connect(PRODUCER), encoded(b"LPUSH", b"q", LARGE))
    worker = begin_to_read(world, 1)
    sent = mute(world)
    worker.hang_up()
    world.until(lambda: sent)
    [back] = decode_serials(decode_command(sent[0][1])[BACK_AT])
    assert split_cause(back) == (back, None)


@pytest.mark.parametrize("is_sent", [False, True], ids=["in the node", "in the kernel"])
@pytest.mark.parametrize("fault", ["crash", "freeze", "stop"])
def test_an_unread_job_does_not_count_if_its_front_fails(world, ask, fault, is_sent):
    ask(encoded(b"LPUSH", b"q", LARGE))
    worker = begin_to_read(world, 1, is_sent)
    if fault == "crash":
        world.crash(FRONT)
    elif fault == "stop":
        with world.acting(FRONT) as node:
            node.leave()
    else:
        world.paused.add(FRONT)
        pass_time(world, limits.TICKET_STALL_S + 1)
        world.paused.discard(FRONT)
        pass_time(world, 0.5)
        worker.hang_up()
    until_returned(world)
    assert ask("LLEN q", "EXISTS eraft:returns") == replies(1, 0)


@pytest.mark.parametrize("thawed_s", [0, 1])
def test_a_missing_note_does_not_count_after_a_freeze_of_the_front(world, ask, thawed_s):
    ask(encoded(b"LPUSH", b"q", tagged_celery(1)))
    pops = pop_first(world)
    pass_time(world, 1)
    world.paused.add(FRONT)
    pass_time(world, limits.TICKET_STALL_S + 1)
    world.paused.discard(FRONT)
    pass_time(world, thawed_s)
    pops.hang_up()
    until_returned(world)
    assert ask("LLEN q", "EXISTS eraft:returns") == replies(1, 0)


def test_a_missing_note_counts_if_the_front_has_frozen_only_before_the_pop(world, ask):
    world.paused.add(FRONT)
    pass_time(world, limits.TICKET_STALL_S + 1)
    world.paused.discard(FRONT)
    pass_time(world, 1)
    ask(encoded(b"LPUSH", b"q", tagged_celery(1)))
    pop_first(world).hang_up()
    until_returned(world)
    assert ask("LLEN q", "HLEN eraft:returns") == replies(1, 1)


def test_the_token_of_a_semaphore_is_never_set_aside(world, ask):
    set_max_returns(world, ask, 1)
    ask("LPUSH q token")
    for _ in range(3):
        begin_to_read(world, 1).hang_up()
        until_returned(world)
    assert ask("KEYS *", "LLEN q") == replies([b"q"], 1)


@pytest.mark.parametrize(("urgency", "counted"), [(Urgency.PUSH, 1), (Urgency.EXCHANGE, 0)])
def test_a_missing_note_does_not_count_while_the_group_refuses_notes(world, ask, urgency, counted):
    ask(encoded(b"LPUSH", b"q", tagged_celery(1)))
    pops = pop_first(world)
    for node_id, node in world.nodes.items():
        world.disks[node_id].free_bytes = node.disk_space.budget.mark_bytes(urgency) - 1
    world.until(lambda: shard_of(world).refusal)
    pops.hang_up()
    until_returned(world)
    assert ask("LLEN q", "HLEN eraft:returns") == replies(1, counted)


def test_a_leader_with_outdated_settings_keeps_the_limit_of_its_group(monkeypatch, world, ask):
    authenticator = shard_of(world).host.authenticator
    outdated = authenticator.copy
    set_max_returns(world, ask, 25)
    monkeypatch.setattr(authenticator, "_is_behind", lambda: True)
    authenticator.copy, authenticator.behind = outdated, True
    pass_time(world, 1)
    assert shard_of(world).rows.max_returns == 25


@pytest.mark.parametrize("value", ["0", "-1", "many"])
def test_the_setting_takes_only_a_positive_number(ask, value):
    assert ask(f"CONFIG SET max-returns {value}").startswith(b"-ERR")
    assert ask("CONFIG GET max-returns") == replies([b"max-returns", b"10"])
