"""A lone read at a front that leads skips the relay, and keeps all of its promises."""

import pytest

from eraft import limits
from eraft._impl import frames
from tests.node.relay.fronts import (
    OK,
    answer,
    intercept,
    leader_of,
    move,
    release,
    replies,
    shard_of,
)
from tests.sim.conversation import encoded
from tests.sim.world import TICK_US

pytestmark = pytest.mark.slow


GET = encoded(b"GET", b"k")


@pytest.fixture
def client(world):
    client = world.connect(leader_of(world, 3))
    answer(world, client, "SET k other", "SELECT 3", "SET k v", "HSET h f w")
    return client


def without_confirmation(world, client):
    """Send a GET that no follower confirms for now."""
    leader = client.node_id
    for other in world.others(leader):
        world.cut_link(leader, other)
    assert client.ask(GET) == b""
    assert client.client.reads == 1


def test_only_a_lone_read_skips_the_relay(world, client):
    relayed = intercept(world, client.node_id, frames.RELAY)
    asked = [encoded(*it.split()) for it in (b"GET k", b"HGET h f", b"EXISTS x", b"TTL k")]
    assert b"".join(map(client.ask, asked)) == replies(b"v", b"w", 0, -1)
    assert not relayed
    assert client.ask(GET * 2) == b""
    assert len(relayed) == 1


def test_it_does_not_overtake_relayed_reads(world, client):
    intercept(world, client.node_id, frames.RELAY)
    client.ask(GET * 2)
    client.ask(GET)
    other = world.connect(world.others(client.node_id)[0])
    assert answer(world, other, "SELECT 3", "SET k new") == OK * 2
    release(world, client.node_id)
    assert answer(world, client) == replies(b"new") * 3


def test_what_it_cannot_answer_goes_to_the_relay(world, client):
    assert client.ask(encoded(b"GET", b"h")).startswith(b"-WRONGTYPE")
    assert client.ask(GET) == replies(b"v")


def test_a_deposed_leader_relays_it_before_the_later_commands(world, client):
    without_confirmation(world, client)
    client.send(encoded(b"SET", b"k", b"new"), GET)
    shard = shard_of(world, 3)
    world.until(lambda: not shard.leading)
    assert not client.received
    world.heal()
    assert answer(world, client, "SELECT 0", "GET k") == (
        replies(b"v") + OK + replies(b"new") + OK + replies(b"other")
    )


def test_it_never_sees_less_than_another_leader_has_written(world, client):
    old = client.node_id
    world.isolate(old)
    client.send(GET)
    other = world.connect(world.others(old)[0])
    assert answer(world, other, "SELECT 3", "SET k new") == OK * 2
    world.heal()
    assert answer(world, client) == replies(b"new")


def test_without_a_majority_it_ends_when_a_relayed_one_would(world, client):
    without_confirmation(world, client)
    world.tick(round(limits.HOLD_LONGEST_S * 1e6 / TICK_US) - 4)
    assert not client.received
    world.tick(24)
    assert client.received.startswith(b"-CLUSTERDOWN")


def test_it_follows_its_database(world, client):
    without_confirmation(world, client)
    world.heal()
    move(world, 3)
    client.send(GET)
    world.until(lambda: client.received == replies(b"v", b"v"))
