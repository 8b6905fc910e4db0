"""Relayed commands that wait for a client that does not read count as its memory."""

import pytest

from eraft import limits
from eraft._impl import frames
from tests.node.relay.fronts import FRONT, OK, answer, intercept, replies
from tests.sim.conversation import encoded

pytestmark = pytest.mark.slow


VALUE = bytes(limits.MIB // 2)


@pytest.fixture
def stalled(world, ask, monkeypatch):
    """A client whose SET is the rest of a batch."""
    ask(encoded(b"SET", b"k", VALUE))
    monkeypatch.setattr(limits, "RELAY_RESERVED_BYTES", len(VALUE))
    client = world.connect(FRONT)
    client.send(encoded(b"GETDEL", b"k") + encoded(b"SET", b"k", VALUE))
    client.client.output_full = True
    world.tick(2)
    assert held_bytes(world) > len(VALUE)
    return client


def held_bytes(world) -> int:
    return world.nodes[FRONT].service.memory.held_bytes


def test_the_memory_is_free_once_the_client_reads(world, stalled):
    stalled.client.output_full = False
    assert answer(world, stalled) == replies(VALUE) + OK
    assert held_bytes(world) == 0


def test_the_memory_is_free_once_the_client_is_gone(world, ask, stalled):
    stalled.hang_up()
    world.tick(2)
    assert ask("STRLEN k") == replies(len(VALUE))
    assert held_bytes(world) == 0


@pytest.mark.ci
def test_the_memory_is_free_once_the_command_has_timed_out(world, stalled):
    intercept(world, FRONT, frames.RELAY)
    world.connect(FRONT).ask("INCR n")
    stalled.client.output_full = False
    world.until(lambda: b"-CLUSTERDOWN" in stalled.received)
    world.tick(2)
    assert held_bytes(world) == 0
