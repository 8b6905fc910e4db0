"""The schedules of Sidekiq and huey take tickets without any setting."""

import gzip
import zlib
from functools import partial

import pytest

from eraft import features
from tests.jobs import payloads
from tests.node.relay.fronts import answer, replies
from tests.node.tickets.schedulers import SIDEKIQ_7, script, set_redeliver
from tests.node.tickets.workers import FRONT, counts, until_returned
from tests.sim.conversation import encoded
from tests.sim.opening import opened

pytestmark = pytest.mark.slow

BY_RANGE = b"""
local due = redis.call('zrangebyscore', KEYS[1], '-inf', ARGV[1])
redis.call('zremrangebyscore', KEYS[1], '-inf', ARGV[1])
return due"""
HUEY, SIDEKIQ = b"huey.schedule.app", payloads.sidekiq()
PICKLE = b"\x80\x05\x95j\0\0\0\0\0\0\0\x8c\rhuey.registry\x94\x8c\x07Message\x94"
HUEYS = [PICKLE, gzip.compress(PICKLE), zlib.compress(PICKLE), b'{"__huey__": "message"}']


def fill(ask, key, jobs):
    """Add due jobs and a later one. Return a function that reads all of them."""
    scored = [arg for at, it in enumerate(jobs) for arg in (b"%d.5" % at, it)]
    ask(encoded(b"ZADD", key, b"99", b"late", *scored))
    return partial(ask, encoded(b"ZRANGE", key, b"0", b"-1", b"WITHSCORES"))


@pytest.mark.parametrize(
    ("mode", "text", "key", "jobs"),
    [
        (None, SIDEKIQ_7, b"schedule", [SIDEKIQ]),
        (None, SIDEKIQ_7, b"app:retry", [payloads.sidekiq("x" * 2**20)]),
        (None, BY_RANGE, HUEY, HUEYS),
        ("all", BY_RANGE, b"z", [b"a", b"b"]),
    ],
    ids=["Sidekiq", "large retry", "huey", "any range"],
)
def test_due_jobs_return_with_their_scores_if_the_front_dies(world, ask, mode, text, key, jobs):
    if mode:
        set_redeliver(world, ask, mode)
    read = fill(ask, key, jobs)
    before, reply = read(), answer(world, world.connect(FRONT), script(text, key))
    assert reply == replies(jobs if text is BY_RANGE else jobs[0])
    assert read() == replies([b"late", b"99"])
    world.crash(FRONT)
    until_returned(world)
    assert read() == before


@pytest.mark.parametrize(
    ("mode", "text", "key", "jobs"),
    [
        ("blocking", SIDEKIQ_7, b"z", [SIDEKIQ]),
        ("blocking", SIDEKIQ_7, b"schedule", [b"token"]),
        ("blocking", SIDEKIQ_7, b"schedule", [b'{"args":{"jid":"1","class":"A"}}']),
        ("blocking", SIDEKIQ_7, HUEY, [SIDEKIQ]),
        ("blocking", BY_RANGE, HUEY, [PICKLE, b"x is not compressed"]),
        ("never", SIDEKIQ_7, b"schedule", [SIDEKIQ]),
        ("all", BY_RANGE + b"[1]", b"z", [b"a", b"b"]),
        ("all", BY_RANGE + b" and redis.call('zrange', KEYS[1], 0, -1)", b"z", [b"a"]),
    ],
    ids=range(8),
)
def test_other_removals_take_no_ticket(world, ask, mode, text, key, jobs):
    set_redeliver(world, ask, mode)
    read, sent = fill(ask, key, jobs), world.nodes[FRONT].service.tickets.sessions
    answer(world, world.connect(FRONT), script(text, key))
    assert (sent, read()) == ({}, replies([b"late", b"99"]))


def test_only_the_jobs_within_the_range_return(world, ask):
    read = fill(ask, HUEY, HUEYS[:2])
    answer(world, world.connect(FRONT), script(BY_RANGE.replace(b"-inf", b"1"), HUEY))
    assert ask(encoded(b"ZREM", HUEY, *HUEYS)) == replies(1)
    world.crash(FRONT)
    until_returned(world)
    assert read() == replies([HUEYS[1], b"1.5", b"late", b"99"])


@pytest.mark.parametrize(("mode", "text"), [("blocking", SIDEKIQ_7), ("all", BY_RANGE)], ids="ab")
def test_they_wait_for_the_end_of_an_upgrade(monkeypatch, world, ask, mode, text):
    monkeypatch.setattr(features, "SCHEDULE_TICKETS", world.table.protocol + 1)
    set_redeliver(world, ask, mode)
    fill(ask, b"schedule", [SIDEKIQ])
    assert SIDEKIQ in answer(world, world.connect(FRONT), script(text, b"schedule"))
    assert counts(world) == (0, 0)


@pytest.mark.parametrize("mode", ["standalone", "cluster"])
def test_the_removal_of_a_range_keeps_the_name_of_its_event(mode):
    world = opened(nodes=1, mode=mode)
    ask, listener = partial(answer, world, world.connect(1)), world.connect(1)
    fill(ask, HUEY, [PICKLE])
    ask("CONFIG SET notify-keyspace-events Ez")
    listener.ask("PSUBSCRIBE *")
    world.tick(5)
    assert ask(script(BY_RANGE, HUEY)) == replies([PICKLE])
    assert len(world.nodes[1].service.tickets.graces) == 1
    world.until(lambda: b"pmessage" in listener.received)
    assert b":zremrangebyscore\r\n" in listener.received
