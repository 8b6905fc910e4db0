"""Commands on many or large elements take several turns, and cost nobody a reply or the order."""

import inspect

import pytest

from eraft import limits
from eraft._impl import resp
from eraft.shardkv.types.value_types import WRONG_TYPE
from eraft.storage import rows as layout
from tests.node.clients.long_values import fill
from tests.node.relay.fronts import replies
from tests.sim.conversation import Conversation, encoded
from tests.sim.world import World


@pytest.fixture
def filled(world: World, client: Conversation, monkeypatch: pytest.MonkeyPatch) -> Conversation:
    """A client of a cluster with a set and a list, on which a turn has time for few elements."""
    fill(client, monkeypatch)
    return world.connect(world.leader(1))


def test_reads_of_collections_share_a_pipeline_with_others(
    world: World, filled: Conversation
) -> None:
    filled.ask("HSET {k}h f v", "SET {k}s text", "ZADD {k}z 1.5 m", "PEXPIRE {k}z 100000")
    counts = world.nodes[world.leader(1)].turn.counts
    before = counts.hits, counts.misses
    reads = ("HGET {k}h f", "HGET {k}none f", "ZSCORE {k}z m", "HMGET {k}h f g", "EXISTS {k}h")
    assert filled.ask(*reads) == replies(b"v", None, 1.5, [b"v", None], 1)
    assert (counts.hits - before[0], counts.misses - before[1]) == (4, 1)
    assert filled.ask("HLEN {k}h", "HLEN {k}s", "HKEYS {k}h") == replies(1, WRONG_TYPE, [b"f"])


@pytest.mark.slow
def test_a_read_with_an_earlier_read_index_sees_no_part_of_a_transaction(
    world: World, filled: Conversation
) -> None:
    """The read arrives before the commit, and is confirmed while the transaction is applied."""
    world.conditions.network_us, world.conditions.turn_us = (5000, 5000), (1000, 1000)
    reader = world.connect(filled.node_id)
    filled.send("MULTI", "INCR {k}n", "COPY {k}set {k}copy", "INCR {k}n", "EXEC")
    world.run_for(5000)  # half a round trip
    reader.send("GET {k}n")
    world.until(lambda: bool(reader.received))
    assert reader.received == replies(b"2")


def test_nobody_times_out_behind_a_command_that_takes_longer_than_the_deadline(
    world: World, filled: Conversation
) -> None:
    leader = world.leader(1)
    shard = world.nodes[leader].replicas[1]
    filled.send("MULTI", "INCR {k}n", "COPY {k}set {k}copy", "INCR {k}n", "EXEC")
    while not shard.rows.torn:
        world.step()
    reader, writer = world.connect(leader), world.connect(leader)
    reader.send("GET {k}n")
    writer.send("SET other 1", "SCARD {k}copy")
    world.step()
    for _ in range(3):  # simulated turns take no time
        shard.turn.now_s += limits.ANSWER_DEADLINE_S
        shard.tick()
    world.settle()
    assert filled.received.endswith(replies([1, 1, 2]))
    assert (reader.received, writer.received) == (replies(b"2"), replies(resp.OK, 300))


@pytest.mark.slow
def test_the_leader_sweeps_the_pages_of_deleted_keys(world: World, filled: Conversation) -> None:
    def pages() -> list[int]:
        found = [node.replicas[1].rows for node in world.nodes.values()]
        return [len([*it.scan(*layout.kind_range(it.generation, layout.PAGE))]) for it in found]

    world.until(lambda: min(pages()) > 50)
    filled.send("DEL {k}set", "SET {k}list v")
    world.until(lambda: pages() == [1, 1, 1])


@pytest.mark.slow
def test_pops_of_large_elements_wait_for_room_instead_of_losing_them(
    world: World, client: Conversation, monkeypatch: pytest.MonkeyPatch
) -> None:
    large = [bytes((number,)) * 200_000 for number in range(20)]
    client.send(*(encoded(b"RPUSH", b"jobs", element) for element in large), "EXPIRE jobs 1000")
    world.settle()
    shard = world.nodes[world.leader(1)].replicas[1]
    monkeypatch.setattr(limits, "EXPENSIVE_WRITE_BYTES", 500_000)
    before, poppers = shard.applied, [world.connect(world.leader(1)) for _ in large]
    for popper in poppers:
        popper.send("LPOP jobs")
    world.settle()
    assert sorted(it.received for it in poppers) == [replies(element) for element in large]
    assert shard.applied - before >= 10


@pytest.mark.slow
@pytest.mark.parametrize("first", ["RPUSH {k}jobs last", "RENAME {k}old {k}jobs"])
def test_a_transaction_that_cannot_return_a_list_does_not_delete_it(
    client: Conversation, monkeypatch: pytest.MonkeyPatch, first: str
) -> None:
    key = first.split()[1]
    for _ in range(3):
        client.ask(encoded(b"RPUSH", key.encode(), *[bytes(1000)] * 100))
    monkeypatch.setattr(limits, "ELEMENTS_REPLY_BYTES", 2 * limits.CHEAP_WRITE_BYTES)
    answer = client.ask("MULTI", first, "LRANGE {k}jobs 0 -1", "DEL {k}jobs", "EXEC")
    assert b"the reply exceeds" in answer
    assert client.ask(f"LLEN {key}") == replies(300)


@pytest.mark.ci
def test_few_copies_of_a_collection_share_an_entry(world: World, client: Conversation) -> None:
    """Their rows stay in memory until its end."""
    client.ask(encoded(b"RPUSH", b"{k}list", *[bytes(10_000)] * 30))
    shard = world.nodes[world.leader(1)].replicas[1]
    before = shard.applied
    client.ask(*["COPY {k}list {k}copy REPLACE"] * 100)
    assert shard.applied - before >= 100 * 300_000 // limits.EXPENSIVE_WRITE_BYTES


def test_a_replica_that_retires_ends_the_fiber_of_its_write(
    world: World, filled: Conversation
) -> None:
    shard = world.nodes[world.leader(1)].replicas[1]
    filled.send("SUNIONSTORE {k}copy {k}set")
    while not shard.rows.torn:
        world.step()
    steps = shard.state_machine._entry.steps
    shard.isolation.suspend("a test")
    assert inspect.getgeneratorstate(steps) == inspect.GEN_CLOSED


def test_a_scan_ends_if_its_rows_stay_torn(world: World, filled: Conversation) -> None:
    leader = world.leader(1)
    node, scanning = world.nodes[leader], world.connect(leader)
    node.replicas[1].rows.key_index.cursor = b""  # so that the scan takes more than a turn
    scanning.send("KEYS *")
    while not node.turn.jobs:
        world.step()
    node.replicas[1].rows.torn = True
    node.replicas[1]._retire()
    world.until(lambda: bool(scanning.received), ticks=5)
    assert scanning.received.startswith(b"-CLUSTERDOWN")


@pytest.mark.slow
def test_a_push_in_a_transaction_hides_no_large_element(client: Conversation) -> None:
    client.ask(encoded(b"RPUSH", b"k", bytes(limits.MIB)))
    replies = client.ask("MULTI", "RPUSH k x", *["LRANGE k 0 -1"] * 40, "EXEC")
    assert replies.endswith(b"nothing was executed\r\n")
