"""The parser admits a transaction with a PUBLISH, as Celery sends one for each result."""

import pytest

from tests.node.relay.fronts import FRONT, OK, answer, replies, standalone
from tests.sim.conversation import encoded

QUEUED = b"+QUEUED\r\n"


def result(channel: bytes) -> bytes:
    commands = b"MULTI", b"SETEX result 60 v", b"PUBLISH %b v" % channel, b"EXEC"
    return b"".join(encoded(*it.split()) for it in commands)


@pytest.fixture
def world():
    return standalone()


def test_it_skips_dispatch_and_counts_its_receivers(world):
    subscriber, worker = world.connect(1), world.connect(FRONT)
    subscriber.send("SUBSCRIBE result")
    world.until(lambda: subscriber.received)
    received = answer(world, worker, result(b"result"))
    assert received == OK + QUEUED * 2 + b"*2\r\n" + OK + replies(1)
    assert world.nodes[FRONT].service.statistics.fast_path_calls[b"EXEC"].admitted == 1
    world.until(lambda: subscriber.received.endswith(replies([b"message", b"result", b"v"])))


@pytest.mark.parametrize("rule", ["-publish", "resetchannels &other"])
def test_it_needs_the_permission(world, rule):
    worker = world.connect(FRONT)
    answer(world, worker, f"ACL SETUSER w on nopass ~* &* +@all {rule}")
    world.until(lambda: answer(world, worker, "AUTH w any") == OK)
    assert b"-EXECABORT" in answer(world, worker, result(b"result"))


def test_it_cannot_speak_for_a_sentinel(world):
    sent = result(b"+sdown"), "EXISTS result"
    assert answer(world, world.connect(FRONT), *sent).endswith(b"errors.\r\n" + replies(0))
