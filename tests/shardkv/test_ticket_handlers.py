"""The compiled handlers of tickets do the same as `TicketTable`."""

import random

import pytest

from eraft import limits
from eraft._core.kv import apply as compiled
from eraft._impl import apply, resp
from eraft._pure.kv import apply as pure
from eraft.shardkv import batches, transactions
from eraft.shardkv.shard_state_machine import ShardStateMachine
from eraft.shardkv.tickets import messages
from eraft.shardkv.tickets.messages import Cause
from eraft.shardkv.tickets.ticket_table import LATE, TicketTable
from tests.hot.parsing import command
from tests.jobs.payloads import tag, tagged_celery
from tests.shardkv.group import Group
from tests.shardkv.mover import Mover
from tests.shardkv.ticket_front import BUCKET, TAG, Front, words

WAITS = """
    BLPOP $a 0 | BRPOP $b $a 0 | BLPOP $a $b $c 0 | BLMOVE $a $b LEFT RIGHT 0 | BRPOPLPUSH $b $a 0
    BLMOVE $a $a LEFT LEFT 0 | BZPOPMIN $b $a 0 | BLMPOP 0 2 $a $b LEFT COUNT 2 | LPOP $a | SPOP $c
    XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS $x > | XREADGROUP GROUP h c BLOCK 0 STREAMS $x >
    XREADGROUP GROUP g d COUNT 2 BLOCK 0 STREAMS $x $b > > | XREAD BLOCK 0 STREAMS $x 1700000000100
"""
WRITES = """
    LPUSH $a 1 | RPUSH $a 2 3 4 | RPUSH $b 5 | LPUSH $c 6 | ZADD $a 1 m | ZADD $b 2 n 3 o | DEL $a
    $b XADD $x * f v | XADD $x * g w | XADD $x * f v | XGROUP|CREATE CREATE $x g 0 MKSTREAM | DEL $x
    XGROUP|CREATE CREATE $x h 0 MKSTREAM | XGROUP|DESTROY DESTROY $x g | XTRIM $x MAXLEN 0 | DEL $c
    PEXPIRE $a 100 | PEXPIRE $b 100 | SET $c text | RENAME $b $a | LMOVE $a $c LEFT LEFT | SADD $c 1
"""
CELERY = """
    LPUSH $a TASK | LPUSH $a TASK TASK | RPUSH $b TASK | LPUSH $a RESULT | LPUSH $b LARGE
    HSET $unacked TAG NOTE | HMSET $unacked TAG NOTE a b | HSET $unacked TAG TASK | DEL $a
    HSET $unacked TAG NOTE | HSET $unacked TAG NOTE | HSET $unacked TAG NOTE | HSET $a TAG NOTE
    DEL $eraft:notes | HSET $eraft:notes a 0 | SET $eraft:notes text | DEL $eraft:notes $b
    DEL $unacked | HDEL $unacked TAG | DEL $unacked | LPUSH $a LARGE_TASK
    PEXPIRE $eraft:returns 50
"""
"""The writes of the seeds with tasks. There are only a few tags, so that notes find them."""


def lines(text):
    return [it.strip() for line in text.strip().splitlines() for it in line.split(" | ")]


def fill(rng, word):
    number = rng.randrange(4)
    return {
        b"TASK": tagged_celery(number),
        b"RESULT": tagged_celery(number).replace(b'"task"', b'"kind"'),
        b"LARGE": b"x" * (limits.COUNTED_JOB_BYTES + number % 2),
        b"LARGE_TASK": tagged_celery(number, argsrepr="x" * limits.COUNTED_JOB_BYTES),
        b"TAG": tag(number),
        b"NOTE": b"[%b]" % tagged_celery(number),
    }.get(word, word)


def draw_write(rng, writes, depth=0):
    if depth < 2 and rng.random() < 0.15:
        inner = b"".join(command(*draw_write(rng, writes, 2)) for _ in range(rng.randint(1, 4)))
        return [transactions.EXEC, TAG, b"", inner]
    return [fill(rng, it) for it in words(rng.choice(writes))]


def draw_command(rng, front, waits, writes):
    if rng.random() < 0.01:
        return [b"FLUSHALL"]
    if rng.random() < 0.02:
        return messages.eviction(front.head, rng.choice([*messages.Extent]))
    if rng.random() < 0.01:  # the front restarts
        front.head = front.head._replace(start=front.head.start + 1, number=0)
    if rng.random() < 0.4:
        return draw_write(rng, writes)
    if rng.random() < 0.4:
        inner = b"".join(command(*draw_write(rng, writes)) for _ in range(rng.randint(1, 4)))
        return [batches.BATCH, TAG, batches.ID.pack(7, 1, front.index), b"", inner]
    known = [*front.tickets, 0]
    lists = {
        name: rng.choices(known, k=rng.randint(1, 4))
        for name, share in (("done", 0.7), ("leave", 0.5), ("back", 0.1))
        if rng.random() < share
    }
    if front.rows.max_returns and rng.random() < 0.5:
        lists = {"back": [it | rng.choice([*Cause]) for it in rng.choices(known, k=2)]}
    front.serial -= front.serial > 0 and rng.random() < 0.03
    if rng.random() < 0.03 and front.head.number > 1:
        number = front.head.number + rng.choice((-2, -1, 1))
        front.head = front.head._replace(number=number, evictions=rng.randrange(2))
    return front.message(*rng.choices(waits, k=rng.randrange(4)), **lists)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(6))
@pytest.mark.parametrize("has_tasks", [False, True])
def test_handlers_make_the_same_replies_and_rows(has_tasks, seed, monkeypatch):
    monkeypatch.setattr(pure, "OK", resp.OK)
    if seed % 3 == 2:
        monkeypatch.setattr(limits, "ENTRY_TICKET_BYTES", 30)
        monkeypatch.setattr(limits, "WAITED_KEYS", 6)
    rng, fast, reference = random.Random(seed), Front(), Front()
    waits, writes = lines(WAITS), lines(WRITES)
    if has_tasks:
        waits, writes = waits[:4], lines(CELERY)
        fast.configure(max_returns=2)
        reference.configure(max_returns=2)
    for _ in range(500):
        commands = [draw_command(rng, fast, waits, writes) for _ in range(rng.randint(1, 3))]
        step_ms, found = rng.choice((0, 0, 1, 60)), []
        restarts = rng.random() < 0.02
        for group, implementation in ((fast, compiled), (reference, pure)):
            monkeypatch.setattr(apply, "apply_fast_path", implementation.apply_fast_path)
            group.wall_ms += step_ms
            if restarts:
                group.state_machine = ShardStateMachine(group.rows)
            replies, table = group.entry(*commands), group.state_machine.tickets
            filled = [(it.serial, it.place) for it in table.filled]
            found.append((replies, group.rows.digest, filled, table.count(), group.replies()))
            table.filled.clear()
            assert not (group.rows.signalled or group.rows.noted)
        assert found[0] == found[1], commands
    assert fast.dump() == reference.dump()


@pytest.mark.parametrize(
    ("wait", "push"),
    [
        ("BRPOP $b $a 0", "LPUSH $a 1"),
        ("BLMOVE $a $b LEFT RIGHT 0", "LPUSH $a 1"),
        ("BZPOPMIN $a 0", "ZADD $a 1 m"),
        ("XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS $x >", "XADD $x * f v"),
    ],
)
def test_an_ordinary_job_takes_no_step_in_python(wait, push, monkeypatch):
    monkeypatch.setattr(apply, "apply_fast_path", compiled.apply_fast_path)
    front = Front()
    front.run("XGROUP CREATE $x g 0 MKSTREAM")
    front.send()
    monkeypatch.delattr(TicketTable, "on_message")
    monkeypatch.delattr(TicketTable, "serve")
    front.send(wait, wait)
    front.run(push, push, push)
    front.send(wait, wait, done=[1], leave=[2, 4])
    assert [*front.tickets] == [*front.replies()] == [2, 3]


@pytest.mark.parametrize("mark", [b"0", b"1"])
@pytest.mark.parametrize("counts", [[], ["HSET $eraft:returns other 1"]])
def test_an_ordinary_task_of_celery_takes_no_step_in_python(front, mark, counts, monkeypatch):
    front.configure(max_returns=10)
    front.run(*counts, f"HSET $eraft:notes a {mark.decode()}")
    monkeypatch.delattr(TicketTable, "on_message")
    monkeypatch.delattr(TicketTable, "serve")
    front.send("BRPOP $a 0")
    front.execute("LPUSH", TAG + b"a", tagged_celery(1))
    assert front.rows.unnoted
    if mark == b"1":
        front.execute("HSET", TAG + b"unacked", tag(1), b"[%b]" % tagged_celery(1))
        assert not front.rows.unnoted
    front.send(done=[1])
    assert not front.tickets


@pytest.fixture
def front(monkeypatch):
    """A front with a session, so that the compiled handlers take its messages."""
    monkeypatch.setattr(apply, "apply_fast_path", compiled.apply_fast_path)
    front = Front()
    front.send()
    return front


def test_a_message_from_before_a_restart_is_late_even_with_the_next_number(front):
    front.run("RPUSH $a 1")
    late = front.message("BLPOP $a 0")
    front.head = front.head._replace(start=2, number=0)
    front.send()
    assert front.entry(late) == [LATE]
    assert front.run("LLEN $a") == [1]


def test_a_frozen_bucket_takes_no_message(front):
    front.run("RPUSH $a 1")
    front.send("BLPOP $a 0")
    mover = Mover(2, BUCKET, BUCKET, front, Group(own=None))
    mover.begin()
    mover.freeze()
    before = front.rows.digest
    assert front.send(done=[1]) is None
    assert front.rows.digest == before


def test_leave_spares_a_ticket_that_was_filled_before_a_flush(front):
    front.run("RPUSH $a 1")
    front.send("BLPOP $a 0")
    front.run("FLUSHALL")
    assert front.send(leave=[1]).kept == [1]


def test_the_last_element_of_a_key_returns_with_its_expiry(front):
    front.send("BLPOP $a 0")
    push = command(*words("RPUSH $a 1")) + command(*words("PEXPIRE $a 5000"))
    front.entry([transactions.EXEC, TAG, b"", push])
    front.send(back=[1])
    assert front.run("PTTL $a") == [5000]
