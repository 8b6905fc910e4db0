"""Reads of several turns keep their order, see one state, and let other clients go on."""

import pytest

from eraft import limits
from tests.node.clients.long_values import MEMBERS, fill
from tests.node.execution.places import CLUSTER, Place
from tests.node.relay.fronts import replies
from tests.sim.conversation import Conversation, encoded
from tests.sim.world import World

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _filled(place: Place, monkeypatch: pytest.MonkeyPatch) -> None:
    fill(place.connect(), monkeypatch)


def test_reads_behind_a_long_read_keep_their_order_and_others_go_on(
    place: Place, world: World, client: Conversation
) -> None:
    other, reads = place.connect(), [client]
    reads += [place.connect() for _ in range(2 * limits.LONG_READS)]
    for reader in reads:
        reader.send("LLEN {k}list", "LRANGE {k}list 0 -1", "SCARD {k}set", "SADD {k}seen 1")
    other.send("LINDEX {k}list 0")
    world.settle()
    assert other.received == replies(MEMBERS[0])
    assert {it.received[:-3] for it in reads} == {replies(300, MEMBERS, 300) + b":"}


def test_a_long_read_of_a_client_that_has_gone_ends(world: World, client: Conversation) -> None:
    node = world.nodes[world.leader(1)]
    world.conditions.turn_us = (20_000, 20_000)  # so the read outlasts several ticks
    client.send("SMEMBERS {k}set")
    world.until(lambda: bool(node.turn.jobs))
    before = node.turn.counts.hits
    client.hang_up()
    world.until(lambda: not node.turn.jobs)
    assert node.turn.counts.hits == before, "it would have counted at its end"


def test_a_collection_that_was_seen_expired_stays_so(world: World, client: Conversation) -> None:
    client.ask("HSET h f v", "PEXPIRE h 20")
    shard = world.nodes[world.leader(1)].replicas[1]
    expiry_ms = int(client.ask("PEXPIRETIME h")[1:])
    world.run_for(30_000)
    assert shard.clock_ms < expiry_ms
    assert client.ask("HGET h f") == replies(None)
    assert shard.clock_ms >= expiry_ms


def test_a_read_behind_a_long_one_sees_no_older_state(
    place: Place, world: World, client: Conversation, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "TRIAL_SLICES", 1)
    leader = world.leader(1)
    for _ in range(limits.LONG_READS):
        place.connect().send("SMEMBERS {k}set")
    writer, node = place.connect(), world.nodes[leader]
    client.send(b"".join(encoded(b"LRANGE", b"{k}list", start, b"-1") for start in (b"0", b"-1")))
    while len(node.turn.jobs) < (limits.LONG_READS if place.name == CLUSTER else 1):
        world.step()
    writer.send("RPUSH {k}list new")
    world.settle()
    assert client.received == replies([*MEMBERS, b"new"], [b"new"])


def test_the_long_reads_of_a_pipeline_are_answered_one_by_one(
    world: World, client: Conversation
) -> None:
    world.conditions.turn_us = (5000, 5000)
    client.send(encoded(b"LRANGE", b"{k}list", b"0", b"-1") * 20)
    world.until(lambda: bool(client.received))
    assert len(client.received) < len(replies(MEMBERS)) * 5
    world.until(lambda: client.received == replies(MEMBERS) * 20)


def test_a_queued_long_read_sees_no_part_of_a_transaction(
    place: Place, world: World, client: Conversation, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A long read that waits for others begins at a later moment than that of its admission."""
    monkeypatch.setattr(limits, "LONG_READS", 1)
    world.conditions.turn_us = (5000, 5000)
    node = world.nodes[world.leader(1)]
    first, second = (place.connect() for _ in range(2))
    for reader in (first, second):
        reader.send("LRANGE {k}list 0 -1")
    world.until(lambda: bool(node.turn.jobs))
    stores = ["SUNIONSTORE {k}copy {k}set"] * 2
    client.send("MULTI", "LPUSH {k}list part", *stores, "LPOP {k}list", "EXEC")
    world.until(lambda: bool(first.received))
    assert node.replicas[1].rows.torn
    world.until(lambda: bool(second.received))
    assert second.received == replies(MEMBERS)
