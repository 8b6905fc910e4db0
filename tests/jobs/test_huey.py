"""The declaration of huey knows the keys and the writes of `acks=True`."""

import pytest

from eraft import limits
from eraft.jobs import libraries
from eraft.shardkv.urgency import Urgency
from tests.node.monitoring.site import Site

JOB = b"\x80\x05\x95j\0\0\0\0\0\0\0\x8c\rhuey.registry\x94\x8c\x07Message\x94"
WAKE_UP = [b"ZADD", b"huey.wake.q", b"0", b"1"]
PUSHES = [[b"LPUSH", b"huey.redis.q", JOB], [b"ZADD", b"huey.redis.q", b"0", bytes(8) + JOB]]


@pytest.mark.parametrize("push", PUSHES, ids=["plain", "with a priority"])
def test_a_push_that_wakes_a_consumer_is_still_a_push(push: list[bytes]) -> None:
    assert libraries.enqueues([push, WAKE_UP])
    assert libraries.enqueues([[it[0], b"{db3}" + it[1], *it[2:]] for it in (push, WAKE_UP)])
    assert libraries.urgency_of([push, WAKE_UP]) is Urgency.PUSH


def test_other_writes_are_no_push() -> None:
    assert not libraries.enqueues([WAKE_UP])
    assert not libraries.enqueues([PUSHES[0], [b"ZADD", b"scores", b"0", b"1"]])


def test_the_renewal_of_a_lease_is_a_write_of_a_worker() -> None:
    assert libraries.urgency_of([[b"ZADD", b"huey.leases.q", b"9", b"r"]]) is Urgency.EXCHANGE


@pytest.mark.ci
def test_leases_and_dead_letters_count_only_where_there_are_acknowledgements(monkeypatch) -> None:
    monkeypatch.setattr(limits, "QUEUE_STUCK_S", 1.0)
    site = Site()
    now_us = site.world.nodes[1].turn.wall_ms * 1000
    site.do(
        f"ZADD huey.leases.busy {now_us - 10**6} a {now_us - 10**6} b {now_us + 10**9} live",
        "LPUSH huey.redis.busy job",
        "ZADD huey.dlq.dead 1 a",
        "LPUSH huey.redis.stock job",
    )
    site.wait("BZPOPMIN huey.wake.idle 0")
    site.queues()
    figures = {
        name: (it["library"], it["active"], it["abandoned"], it["failed"], it["unattended_s"] > 0)
        for name, it in site.queues().items()
    }
    assert figures == {
        "busy": ("huey", 3, 2, 0, False),
        "dead": ("huey", 0, 0, 1, False),
        "idle": ("huey", 0, 0, 0, False),
        "stock": ("huey", None, None, None, True),
    }


@pytest.mark.ci
def test_idle_consumers_count_with_and_without_acknowledgements() -> None:
    site = Site()
    site.wait("BZPOPMIN huey.wake.acks 0")
    site.wait("BRPOP huey.redis.stock 0")
    assert {name: it["idle_workers"] for name, it in site.queues().items()} == {
        "acks": 1,
        "stock": 1,
    }
