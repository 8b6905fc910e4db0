"""Until an upgrade is finished, fronts look for the notes of Celery themselves."""

from math import inf

import pytest

from eraft import features, limits
from eraft._impl import frames, resp
from eraft.errors import ProtocolError
from eraft.node.legacy.front_notes import LINGER_S, NOTE_KEY_BYTES, NOTE_READS
from eraft.types import PROTOCOL
from tests.jobs.payloads import tag, tagged_celery
from tests.node.relay.fronts import (
    answer,
    deliver,
    intercept,
    leader_of,
    release,
    replies,
    shard_of,
)
from tests.node.tickets.celery_workers import (
    STALL_S,
    Worker,
    note,
    requeue,
)
from tests.node.tickets.workers import FRONT, PRODUCER, counts, pass_time, until_returned
from tests.sim.conversation import encoded

pytestmark = pytest.mark.slow


@pytest.fixture
def worker(world):
    """It has noted its first job, and has just got the second."""
    worker = Worker(world)
    worker.take(1), worker.note(1), worker.take(2)
    return worker


@pytest.mark.parametrize("stall_s", [0, STALL_S])
@pytest.mark.parametrize("end", ["hang-up", "stop", "error"])
def test_a_job_returns_unless_it_is_noted(world, ask, worker, stall_s, end):
    pass_time(world, stall_s)
    if end == "hang-up":
        worker.pops.hang_up()
    elif end == "stop":
        with world.acting(FRONT) as node:
            node.leave()
    else:
        intercept(world, FRONT, frames.RELAY)
        worker.note(2)
    until_returned(world)
    assert ask("LRANGE q 0 -1") == replies([tagged_celery(2)])
    assert not world.nodes[FRONT].service.front_notes.awaited


@pytest.mark.parametrize("stall_s", [0, STALL_S])
def test_a_note_confirms_a_job_also_after_a_failover(world, ask, worker, stall_s):
    world.crash(leader_of(world))
    pass_time(world, stall_s)
    worker.note(2)
    worker.pops.hang_up()
    until_returned(world)
    assert ask("LLEN q") == replies(0)


@pytest.mark.parametrize(
    "commands",
    [
        [note(3)],
        ["SELECT 1", note(2)],
        ["SET unacked text", note(2)],
        [encoded(b"HDEL", b"unacked", tag(2))],
        [encoded(b"LPUSH", b"other", tagged_celery(2))],
    ],
    ids=["another job", "another database", "refused", "removal", "push"],
)
def test_other_writes_are_no_note(world, worker, commands):
    answer(world, worker.writes, *commands)
    pass_time(world, 1)
    assert counts(world) == (0, 1)


def test_the_note_of_a_large_job_counts(world, worker):
    value = b'[%b, "", "q"]' % tagged_celery(2, argsrepr="x" * 100_000)
    answer(world, worker.writes, encoded(b"HSET", b"unacked", tag(2), value))
    pass_time(world, 1)
    assert counts(world) == (0, 0)


def test_a_note_behind_the_end_of_its_batch_does_not_count(world, worker):
    notes = world.nodes[FRONT].service.front_notes
    on_written = world.nodes[FRONT].relays.on_written
    on_written(0, note(3) + note(2), 2, [1], inf)
    assert notes.awaited
    on_written(0, note(3) + note(2), 2, [resp.ReplyError(b"OOM"), 1], inf)
    assert not notes.awaited


def test_the_wait_for_a_note_ends_at_last(monkeypatch, world, ask, worker):
    monkeypatch.setattr(limits, "TICKET_NOTE_S", 2)
    until_returned(world)
    assert ask("LLEN q") == replies(0)


def test_two_queues_can_have_the_same_tag(world, ask, worker):
    other = Worker(world)
    other.take(3), other.note(3), other.take(2, b"other")
    worker.note(2), other.note(2)
    worker.pops.hang_up(), other.pops.hang_up()
    until_returned(world)
    assert ask("EXISTS q other") == replies(0)


def test_a_note_confirms_only_one_of_the_jobs_with_its_tag(world, worker):
    other = Worker(world)
    other.take(3), other.note(3), other.take(2, b"other")
    worker.note(2)
    pass_time(world, 1)
    assert counts(world) == (0, 1)


def test_a_program_that_has_never_noted_a_job_keeps_it(world, ask):
    worker = Worker(world)
    worker.take(1)
    worker.pops.hang_up()
    until_returned(world)
    assert ask("LLEN q") == replies(0)


@pytest.mark.parametrize(("key", "held"), [(b"q\x06\x163", 1), (b"x.reply.celery.pidbox", 0)])
def test_priorities_are_awaited_but_not_remote_control(world, worker, key, held):
    worker.note(2), worker.take(3, key)
    pass_time(world, 1)
    assert counts(world) == (0, held)


@pytest.fixture
def split(world):
    """Its connections are at two nodes, as after a change of Sentinel's master."""
    worker = Worker(world, writes_at=PRODUCER)
    worker.take(1), worker.note(1), worker.take(2)
    return worker


@pytest.mark.parametrize("wait_s", [0, 71], ids=["at once", "after the timeout of the guide"])
def test_a_job_returns_if_its_note_fails_at_another_node(world, split, wait_s):
    world.crash(PRODUCER)
    pass_time(world, wait_s)
    split.pops.hang_up()
    until_returned(world)
    assert answer(world, world.connect(FRONT), "LRANGE q 0 -1") == replies([tagged_celery(2)])


@pytest.mark.parametrize("is_leader", [False, True])
@pytest.mark.parametrize("database", [0, 1])
def test_a_note_at_another_node_confirms_a_job_of_its_database(world, worker, is_leader, database):
    worker.writes = world.connect(leader_of(world) if is_leader else PRODUCER)
    answer(world, worker.writes, f"SELECT {database}", note(2))
    pass_time(world, 1)
    assert counts(world) == (0, database)


def test_all_notes_of_a_batch_at_another_node_count(world, split):
    answer(world, split.writes, note(3), note(2), note(4))
    pass_time(world, 1)
    assert counts(world) == (0, 0)


def test_a_lost_frame_costs_neither_its_job_nor_the_next_one(world, ask, split):
    lost = intercept(world, PRODUCER, frames.NOTED)
    split.note(2), split.take(3)
    split.pops.hang_up()
    until_returned(world)
    assert lost
    assert ask("LRANGE q 0 -1") == replies([tagged_celery(3)])


@pytest.mark.parametrize("is_noted_again", [False, True])
@pytest.mark.parametrize("writes_at", [FRONT, PRODUCER])
def test_late_news_of_a_note_does_not_confirm_its_requeued_job(
    world, ask, writes_at, is_noted_again
):
    worker = Worker(world, writes_at)
    worker.take(1), worker.note(1)
    is_here = writes_at == FRONT
    sender, kind = (leader_of(world), frames.RELAYED) if is_here else (PRODUCER, frames.NOTED)
    late = intercept(world, sender, kind)
    world.connect(writes_at).ask(note(2))
    world.until(lambda: late)
    release(world, sender)
    job = requeue(world, 2)
    world.tick()
    worker.pops.ask("BRPOP q 1")
    world.until(lambda: not worker.pops.client.blocked)
    deliver(world, sender, kind, FRONT, dict(late)[FRONT])
    if is_noted_again:
        worker.note(2)
    pass_time(world, 1)
    worker.pops.hang_up()
    until_returned(world)
    assert ask("LRANGE q 0 -1") == replies([] if is_noted_again else [job])


@pytest.mark.parametrize("key", [b"unacked", b"{app}:taken", b"{db0}unacked"])
@pytest.mark.parametrize("database", [0, 13])
def test_the_note_of_a_requeued_job_is_read_where_it_was_written(world, database, key):
    worker = Worker(world, PRODUCER)
    for it in (worker.pops, worker.writes):
        answer(world, it, f"SELECT {database}")
    worker.take(1), worker.note(1), worker.take(2, redelivered=True)
    answer(world, worker.writes, "MULTI", note(2, key), "EXEC")
    pass_time(world, 1)
    assert not world.nodes[FRONT].service.tickets.graces


def test_a_note_within_a_value_does_not_confirm_a_requeued_job(world, split):
    split.take(3, redelivered=True)
    answer(world, split.writes, "SELECT 1", note(3), "SELECT 0")
    answer(world, split.writes, encoded(b"SET", b"comment", note(3, b"{db1}unacked")))
    pass_time(world, 1)
    assert counts(world) == (0, 1)


@pytest.mark.parametrize(("redelivered", "reads"), [(False, 0), (True, NOTE_READS)])
def test_only_requeued_jobs_cost_reads_and_only_so_many(world, split, redelivered, reads):
    split.take(3, redelivered=redelivered)
    sent = intercept(world, FRONT, frames.RELAY)
    answer(world, split.writes, encoded(b"SET", b"comment", note(3) * 2 * NOTE_READS))
    world.settle()
    assert sum(body.count(b"HEXISTS") for _, body in sent) == reads


def test_the_next_job_is_awaited_before_the_first_note_is_read(world):
    worker = Worker(world, PRODUCER)
    worker.take(1, redelivered=True)
    intercept(world, FRONT, frames.RELAY)
    worker.note(1), worker.take(2)
    release(world, FRONT)
    pass_time(world, STALL_S)
    assert counts(world) == (0, 1)


def test_lines_of_a_value_that_begin_like_notes_are_none(world, worker):
    told = intercept(world, FRONT, frames.NOTED)
    lines = b'%b\r\n$1\r\n[{"body": "text"}]\r\n' % tag(2) * 100
    answer(world, worker.writes, encoded(b"SET", b"comments", lines))
    pass_time(world, 1)
    assert (told, counts(world)) == ([], (0, 1))


@pytest.mark.parametrize("why", ["it is awaited here", "no job waits", "older nodes"])
def test_no_node_is_told_of_a_note_in_vain(monkeypatch, world, ask, worker, why):
    if why == "no job waits":
        ask("CONFIG SET redeliver never")
        pass_time(world, 1)
    elif why == "older nodes":
        monkeypatch.setattr(features, "SHARED_NOTES", features.SHARED_NOTES + 1)
    told = intercept(world, FRONT, frames.NOTED)
    worker.note(2 if why == "it is awaited here" else 3)
    pass_time(world, 1)
    assert not told


def test_a_note_that_is_awaited_here_is_not_told_with_the_rest_of_its_batch(world, worker):
    told = intercept(world, FRONT, frames.NOTED)
    world.nodes[FRONT].relays.on_written(0, note(2) + note(3), 2, [1, 1], inf)
    assert {body for _, body in told} == {b"\0" + tag(3) + b"unacked"}


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"\0",
        b"\0" + tag(2)[1:],
        b"\0%b\n" % tag(2),
        b"\0" + tag(2) + b"x" * (NOTE_KEY_BYTES + 1),
    ],
    ids=len,
)
def test_a_malformed_frame_of_notes_is_refused(world, body):
    with pytest.raises(ProtocolError, match="notes"):
        world.inbounds[FRONT].take(PRODUCER, frames.NOTED, body)


def test_a_late_read_does_not_confirm_the_next_delivery(world, split):
    split.note(3), split.take(3, redelivered=True)
    late = intercept(world, leader_of(world), frames.RELAYED)
    deliver(world, PRODUCER, frames.NOTED, FRONT, b"\0" + tag(3) + b"unacked")
    world.until(lambda: FRONT in dict(late))
    release(world, leader_of(world))
    world.tick()
    split.take(3, redelivered=True)
    deliver(world, leader_of(world), frames.RELAYED, FRONT, dict(late)[FRONT])
    pass_time(world, 1)
    assert counts(world) == (0, 1)


@pytest.mark.parametrize(("keys", "held"), [([b"text"], 1), ([b"none", b"unacked"], 0)])
def test_each_read_goes_by_its_own_reply(world, split, keys, held):
    answer(world, split.writes, "SET text a", note(3))
    split.take(3, redelivered=True)
    deliver(world, PRODUCER, frames.NOTED, FRONT, b"\0" + b"\n".join(tag(3) + it for it in keys))
    pass_time(world, 1)
    assert counts(world) == (0, held)


def test_a_failed_read_confirms_no_job(world, ask, split):
    split.take(3, redelivered=True)
    pass_time(world, 1)  # from now on, a stall alone does not return the job
    intercept(world, FRONT, frames.RELAY)
    deliver(world, PRODUCER, frames.NOTED, FRONT, b"\0" + tag(3) + b"unacked")
    pass_time(world, world.nodes[FRONT].relays.turn.answer_s + 2)
    release(world, FRONT)
    split.pops.hang_up()
    until_returned(world)
    assert ask("LLEN q") == replies(1)


def test_a_note_with_the_longest_key_is_shared(world, split):
    answer(world, split.writes, note(2, b"x" * (NOTE_KEY_BYTES - len(b"{db0}"))))
    pass_time(world, 1)
    assert counts(world) == (0, 0)


def test_a_large_job_is_known_as_requeued_by_its_end(world, split):
    split.take(3, argsrepr="x" * 100_000, redelivered=True)
    deliver(world, PRODUCER, frames.NOTED, FRONT, b"\0" + tag(3) + b"unacked")
    pass_time(world, 1)
    assert counts(world) == (0, 1)


def test_a_note_counts_behind_a_write_to_another_hash(world, worker):
    answer(world, worker.writes, "MULTI", "HSET other a b", note(2), "EXEC")
    pass_time(world, 1)
    assert counts(world) == (0, 0)


def test_a_field_with_the_tag_is_no_note_by_the_value_of_a_later_write(world, worker):
    field, later = encoded(b"HSET", b"seen", tag(2), b"1"), encoded(b"SET", b"a", b'[{"body": "')
    answer(world, worker.writes, "MULTI", field, later, "EXEC")
    pass_time(world, 1)
    assert counts(world) == (0, 1)


@pytest.mark.parametrize("noted", ["before", "after", "never"])
@pytest.mark.parametrize("writes_at", [FRONT, PRODUCER])
def test_a_job_keeps_its_protection_across_the_end_of_the_upgrade(
    world, ask, worker, writes_at, noted
):
    worker.writes = world.connect(writes_at)
    if noted == "before":
        worker.note(2)
    world.send_admin(FRONT, "META", "UPGRADE", PROTOCOL)
    world.until(lambda: shard_of(world).rows.max_returns)
    pass_time(world, 1)
    if noted == "after":
        worker.note(2)
    worker.pops.hang_up()
    until_returned(world)
    assert ask("LLEN q", "EXISTS eraft:notes") == replies(int(noted == "never"), 0)
    pass_time(world, LINGER_S)
    assert not any(it.relays.on_written for it in world.nodes.values())


def test_a_front_looks_for_an_awaited_note_long_after_the_upgrade(world, ask, worker):
    world.send_admin(FRONT, "META", "UPGRADE", PROTOCOL)
    world.until(lambda: shard_of(world).rows.max_returns)
    pass_time(world, LINGER_S + 1)
    worker.note(2)
    worker.pops.hang_up()
    until_returned(world)
    assert ask("LLEN q") == replies(0)


def test_no_return_is_counted_before_the_end_of_the_upgrade(world, ask, worker):
    worker.pops.hang_up()
    until_returned(world)
    assert ask("LLEN q", "KEYS eraft:*") == replies(1, [])
    assert b"upgrade finish" in ask("CONFIG SET max-returns 3")
