"""Writes that come while the next entry of their group is full."""

import pytest

from eraft import limits
from eraft._impl import hashing
from eraft.shardkv.command_table.specs import COMMANDS
from eraft.shardkv.shard_state_machine import NotOwned
from tests.sim.conversation import Conversation, encoded
from tests.sim.opening import opened
from tests.sim.world import World


def test_a_write_that_was_held_for_long_enough_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "ENTRY_TARGET_BYTES", 100)
    world = opened()
    leader = world.leader(1)
    world.until(lambda: not world.nodes[leader].replicas[1].is_busy)
    other, client = world.connect(leader), world.connect(leader)
    with world.acting(leader) as node:  # one event, as the batch may be proposed after any
        other.client.receive(encoded(b"SET", b"a", bytes(200)))
        assert node.replicas[1].batch.full
        client.client.hold(COMMANDS[b"INCR"], [b"INCR", b"n"], 0.0)
        client.client.resume()
    world.tick()
    assert client.received == b"-CLUSTERDOWN The cluster is down\r\n"


def route_again(world: World, client: Conversation, count: int, args: list[bytes]) -> None:
    """Let the node route writes of a client again, as if another group had rejected them."""
    node = world.nodes[client.node_id]
    write = NotOwned(hashing.bucket_of(b"k"), args)
    pending = client.client.replies.open(count, 2, node.turn.now_s + node.turn.answer_s)
    node.listener.on_rejected(pending, [write] * count)
    node.service.waiting.readmit()


def test_rejected_writes_that_do_not_fit_into_the_entry_together_are_refused(
    world: World, client: Conversation, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "ENTRY_COMMAND_BYTES", 1000)
    with world.acting(client.node_id):
        route_again(world, client, 3, [b"SET", b"k", bytes(400)])
    assert client.ask().startswith(b"+OK\r\n+OK\r\n-TRYAGAIN")


@pytest.mark.slow
def test_an_expensive_write_does_not_share_an_entry_that_rejected_writes_have_overfilled(
    world: World, client: Conversation
) -> None:
    """Together they can be larger than any entry."""
    other, replica = world.connect(client.node_id), world.nodes[client.node_id].replicas[1]
    index = replica.applied
    with world.acting(client.node_id):
        other.client.receive(encoded(b"SET", b"a", bytes(2 * limits.CHEAP_WRITE_BYTES)))
        route_again(world, client, 3, [b"SET", b"k", bytes(limits.ENTRY_TARGET_BYTES)])
    world.settle()
    assert client.received + other.received == b"+OK\r\n" * 4
    assert replica.applied == index + 2


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fill", "copy"),
    [
        (encoded(b"SET", b"{k}old", bytes(200_000)), b"COPY k {k}new REPLACE"),
        (encoded(b"SET", b"{k}old", bytes(200_000)), b"GETEX k"),
        ("RPUSH {k}old" + " a" * 2000, b"COPY k {k}new REPLACE"),
    ],
    ids=["string", "string on the fast path", "list"],
)
def test_copies_of_a_large_value_whose_rename_is_retried_go_into_entries_of_their_own(
    world: World,
    client: Conversation,
    fill: str | bytes,
    copy: bytes,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(limits, "EXPENSIVE_WRITE_BYTES", 200_000)
    others = [world.connect(client.node_id) for _ in range(3)]
    replica = world.nodes[client.node_id].replicas[1]
    client.ask(fill)
    index = replica.applied
    with world.acting(client.node_id):
        route_again(world, client, 1, [b"RENAME", b"{k}old", b"k"])
        for other in others:
            other.client.receive(encoded(*copy.split()))
    world.settle()
    assert all(it.received[:1] in (b":", b"$") for it in others)
    assert replica.applied - index >= len(others)
