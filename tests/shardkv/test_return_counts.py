"""The counts of returns, the dead lists and the marks of queues, as a group keeps them."""

import json

import pytest

from eraft import limits
from eraft._impl import hashing
from eraft.node.tickets import ticket_frames
from eraft.shardkv.shard_state_machine import ShardStateMachine
from eraft.shardkv.tickets import calls, dead_lists, notes, return_counts
from eraft.shardkv.tickets.messages import Cause, Head
from tests.jobs.payloads import tag, tagged_celery
from tests.shardkv.group import Group, encode
from tests.shardkv.ticket_front import TAG, Front, words

LARGE = b"x" * limits.COUNTED_JOB_BYTES
DEAD, REASONS, COUNTS = (TAG + it for it in (b"eraft:dead:a", b"eraft:reasons:a", b"eraft:returns"))


@pytest.fixture
def front():
    front = Front()
    front.configure(max_returns=2)
    return front


def fail(front, pop, times, cause=Cause.UNREAD):
    for _ in range(times):
        front.send(pop)
        front.send(back=[front.serial | cause])


def records(group, key=REASONS):
    return [json.loads(it) for it in group.execute("HVALS", key)]


@pytest.mark.parametrize(
    ("add", "pop", "restore"),
    [
        (["RPUSH"], "BLPOP $a 0", {"command": "LPUSH"}),
        (["RPUSH"], "BRPOP $b $a 0", {"command": "RPUSH"}),
        (["RPUSH"], "BLMOVE $a $b RIGHT LEFT 0", {"command": "RPUSH"}),
        (["SADD"], "SPOP $a", {"command": "SADD"}),
        (["ZADD", "1.5"], "BZPOPMIN $a 0", {"command": "ZADD", "score": "1.5"}),
        (["ZADD", "-inf"], "BZMPOP 0 1 $a MAX", {"command": "ZADD", "score": "-inf"}),
    ],
)
def test_a_job_is_set_aside_with_all_that_a_requeue_needs(front, add, pop, restore):
    front.execute(add[0], TAG + b"a", *add[1:], LARGE)
    fail(front, pop, 2)
    assert front.run("EXISTS $a", "EXISTS $eraft:dead:a") == [1, 0]
    fail(front, pop, 1)
    assert front.execute("EXISTS", TAG + b"a", TAG + b"b", COUNTS) == 0
    assert front.execute("LRANGE", DEAD, 0, -1) == [LARGE]
    assert front.execute("HKEYS", REASONS) == [dead_lists.field_of(LARGE)]
    assert records(front) == [{"reason": "unread", "returns": 2, "at_ms": front.wall_ms, **restore}]


def test_a_return_without_a_cause_does_not_count(front):
    front.execute("RPUSH", TAG + b"a", LARGE)
    fail(front, "BLPOP $a 0", 5, cause=0)
    assert front.execute("EXISTS", COUNTS, DEAD) == 0


def test_only_the_large_elements_of_a_reply_are_set_aside(front):
    front.execute("RPUSH", TAG + b"a", "first", LARGE, LARGE[1:], LARGE)
    fail(front, "BLMPOP 0 1 $a LEFT COUNT 9", 2)
    assert front.execute("EXISTS", DEAD) == 0
    fail(front, "BLMPOP 0 1 $a LEFT COUNT 9", 1)
    assert front.execute("LRANGE", TAG + b"a", 0, -1) == [b"first", LARGE[1:]]
    assert front.execute("LRANGE", DEAD, 0, -1) == [LARGE, LARGE]


@pytest.mark.parametrize(("confirmed", "is_dead"), [(LARGE, False), (LARGE + b"y", True)])
def test_the_receipt_for_an_equal_element_resets_the_count(front, confirmed, is_dead):
    front.execute("RPUSH", TAG + b"a", LARGE, confirmed)
    fail(front, "BLPOP $a 0", 2)
    front.send("BRPOP $a 0")
    front.send(done=[front.serial])
    fail(front, "BLPOP $a 0", 1)
    assert front.execute("EXISTS", DEAD) == is_dead


def test_a_receipt_resets_the_count_also_at_a_replica_that_has_restarted(front):
    front.execute("RPUSH", TAG + b"a", LARGE)
    fail(front, "BLPOP $a 0", 1)
    front.send("BLPOP $a 0")
    front.state_machine = ShardStateMachine(front.rows)
    front.send(done=[front.serial])
    assert front.execute("EXISTS", COUNTS) == 0


@pytest.mark.parametrize(("size", "cause"), [(0, Cause.UNNOTED), (len(LARGE), Cause.UNREAD)])
def test_a_note_resets_the_count(front, size, cause):
    front.run("HSET $eraft:notes a 1")
    front.execute("RPUSH", TAG + b"a", tagged_celery(1, argsrepr="x" * size))
    fail(front, "BRPOP $a 0", 2, cause)
    assert front.execute("EXISTS", COUNTS) == 1
    front.send("BRPOP $a 0")
    front.execute("HSET", TAG + b"unacked", tag(1), b"[%b]" % tagged_celery(1))
    assert front.execute("EXISTS", COUNTS) == 0


def test_an_unread_task_does_not_use_up_the_trial_of_its_queue(front):
    front.execute("RPUSH", TAG + b"a", tagged_celery(1, argsrepr=LARGE.decode()))
    fail(front, "BRPOP $a 0", 2)
    fail(front, "BRPOP $a 0", 1, Cause.UNNOTED)
    assert front.run("LLEN $a") == [1]
    fail(front, "BRPOP $a 0", 1)
    assert [(it["reason"], it["returns"]) for it in records(front)] == [("unread", 2)]
    assert front.run("EXISTS $eraft:notes") == [0]


def test_each_queue_has_its_own_count(front):
    for queue in "ab":
        front.execute("RPUSH", TAG + queue.encode(), LARGE)
        fail(front, f"BLPOP ${queue} 0", 2)
    assert front.run("LLEN $a", "LLEN $b") == [1, 1]


def test_counts_expire_and_are_bounded(monkeypatch, front):
    monkeypatch.setattr(return_counts, "MAX_COUNTS", 2)
    for number in range(4):
        front.execute("LPUSH", TAG + b"a", LARGE + b"%d" % number)
        fail(front, "BLPOP $a 0", 1)
    assert front.execute("HLEN", COUNTS) == 1
    assert front.execute("PTTL", COUNTS) == return_counts.COUNTS_TTL_MS


@pytest.mark.parametrize("key", [DEAD, COUNTS])
def test_a_job_keeps_returning_if_a_client_has_taken_a_key_of_eraft(front, key):
    front.execute("SET", key, "text")
    front.execute("RPUSH", TAG + b"a", LARGE)
    fail(front, "BLPOP $a 0", 5)
    assert (front.execute("LLEN", TAG + b"a"), front.execute("GET", key)) == (1, b"text")


def test_a_job_keeps_returning_if_no_client_could_name_its_dead_list(front):
    name = "a" * (limits.KEY_SIZE_BYTES - 10)
    front.execute("RPUSH", TAG + name.encode(), LARGE)
    fail(front, f"BLPOP ${name} 0", 5)
    assert front.run(f"LLEN ${name}") == [1]


def test_each_job_in_a_dead_list_keeps_its_record(front):
    front.execute("RPUSH", TAG + b"a", LARGE, LARGE + b"y")
    fail(front, "BLPOP $a 0", 6)
    assert front.run("LLEN $eraft:dead:a", "HLEN $eraft:reasons:a") == [2, 2]


def test_the_records_of_a_deleted_dead_list_go_with_the_next_job(front):
    for job in LARGE, LARGE + b"y":
        front.execute("DEL", DEAD)
        front.execute("RPUSH", TAG + b"a", job)
        fail(front, "BLPOP $a 0", 3)
    assert front.execute("HKEYS", REASONS) == [dead_lists.field_of(LARGE + b"y")]


def test_a_moved_job_that_has_left_its_destination_is_not_counted(front):
    front.execute("RPUSH", TAG + b"a", LARGE)
    front.send("BLMOVE $a $b LEFT LEFT 0")
    front.run("DEL $b")
    front.send(back=[1 | Cause.UNREAD])
    assert front.execute("EXISTS", COUNTS) == 0


@pytest.mark.parametrize(
    "queue", [b"jobs", b"{app}jobs", b"a}b", b"a{}b", b"a{b", b"", b"{a}:{b}:"]
)
def test_in_cluster_mode_the_dead_list_is_in_the_bucket_of_its_queue(queue):
    group, bucket = Group(), hashing.bucket_of(queue)
    group.configure(max_returns=1)
    group.execute("RPUSH", queue, LARGE)
    call = calls.encode(b"", [b"BLPOP", queue, b"0"])
    for number in 1, 2:
        head = Head(bucket, 7, 1, number, 0)
        group.entry(ticket_frames.command(head, [(number, call)], [], [number | Cause.UNREAD], []))
    dead = dead_lists.dead_key(queue, standalone=False)
    keys = (
        dead,
        dead_lists.reasons_key(queue, standalone=False),
        return_counts.counts_key(b"", queue),
    )
    assert {hashing.bucket_of(it) for it in keys} == {bucket}
    assert group.execute("LRANGE", dead, 0, -1) == [LARGE]
    assert dead_lists.queue_of(dead, standalone=False) == queue


def test_the_key_of_the_counts_is_short_even_for_the_longest_queue():
    queue = b"q" * limits.KEY_SIZE_BYTES
    key = return_counts.counts_key(b"", queue)
    assert len(key) < 100
    assert hashing.bucket_of(key) == hashing.bucket_of(queue)


def test_a_new_mark_replaces_another_one_at_the_limit(monkeypatch, front):
    monkeypatch.setattr(notes, "MAX_MARKS", 3)
    for number, queue in enumerate("abcde"):
        front.execute("RPUSH", TAG + queue.encode(), tagged_celery(number))
        front.send(f"BRPOP ${queue} 0")
        front.execute("HSET", TAG + b"unacked", tag(number), b"[%b]" % tagged_celery(number))
    assert front.run("HLEN $eraft:notes", "HGET $eraft:notes e") == [3, b"1"]


def test_a_priority_of_a_queue_with_notes_is_not_marked_as_one_without(front):
    front.run("HSET $eraft:notes a 1")
    front.execute("RPUSH", TAG + b"a3", tagged_celery(1))
    front.send("BRPOP $a $a3 0")
    front.send(done=[front.serial])
    assert front.run("HGET $eraft:notes a3") == [None]


def test_a_mark_that_was_read_within_an_entry_does_not_hide_the_rest_of_that_entry(front):
    others = " ".join(f"queue-{it} 1" for it in range(1000))  # so no mark is in the hash's own row
    front.run(f"HSET $eraft:notes {others}")
    front.execute("RPUSH", TAG + b"a", tagged_celery(1))
    front.send("BRPOP $a 0")
    machine, ticket = front.state_machine, front.tickets[1]
    writes = (words(f"HSET $eraft:notes a {it}") for it in (0, 1))
    machine.begin(front.index + 1, encode(front.wall_ms, *writes))
    front.rows.partial = not machine.execute([], 1)
    assert not machine.tickets.marks.is_held(ticket)
    while front.rows.partial:
        front.rows.partial = not machine.execute([], 1)
    assert machine.tickets.marks.is_held(ticket)


def test_a_backup_has_an_unnoted_task_in_its_queue_and_a_noted_one_only_in_unacked(front):
    front.execute("RPUSH", TAG + b"a", tagged_celery(1), tagged_celery(2))
    front.send("BLPOP $a 0", "BLPOP $a 0")
    front.execute("HSET", TAG + b"unacked", tag(1), b"[%b]" % tagged_celery(1))
    popped = front.state_machine.tickets.popped(b"\1" * 16384)
    assert [it.to_return().elements for it in popped] == [[[tagged_celery(2)]]]
