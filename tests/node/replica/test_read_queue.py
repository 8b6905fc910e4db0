"""Reads that wait: for writes before them, for a read index, for memory. None is forgotten."""

from typing import Any

import pytest

from tests.sim.conversation import Conversation, encoded
from tests.sim.opening import opened
from tests.sim.world import World


def served() -> tuple[World, int, Conversation]:
    """Return a cluster in which `key` is old, the leader, and a client of it."""
    world = opened()
    world.conditions.only_slow_path = frozenset(world.ids)  # what comes waits for a turn
    leader = world.leader(1)
    client = world.connect(leader)
    assert client.ask("SET key old") == b"+OK\r\n"
    client.received = b""
    return world, leader, client


def step_down(world: World, node_id: int) -> None:
    with world.acting(node_id) as node:
        node.replicas[1].raft.step_down("the test wants it")
        node.turn.touch(node.replicas[1])


@pytest.mark.slow
def test_a_read_sees_a_write_before_it_that_was_in_no_entry_when_it_came() -> None:
    world, leader, client = served()
    world.stalled |= set(world.others(leader))  # they confirm positions, but take no entries
    client.send(encoded(b"SET", b"key", b"new") + encoded(b"GET", b"key"))
    world.run_for(20_000)
    assert not client.received
    world.stalled.clear()
    world.until(lambda: len(client.received) == 14)
    assert client.received == b"+OK\r\n$3\r\nnew\r\n"


@pytest.mark.slow
def test_a_read_behind_a_write_that_is_refused_is_answered() -> None:
    world, leader, client = served()
    client.send(encoded(b"SET", b"key", b"newer") + encoded(b"STRLEN", b"key"))
    step_down(world, leader)
    world.until(lambda: client.received.count(b"\r\n") >= 2)
    write, _, read = client.received.partition(b"\r\n")
    assert write.startswith(b"-TRYAGAIN ")
    assert read.startswith((b"-MOVED ", b":3\r\n"))


def test_reads_without_a_position_when_their_leader_steps_down_are_answered() -> None:
    world, leader, client = served()
    others = [world.connect(leader) for _ in range(2)]
    world.paused |= set(world.others(leader))  # no position is confirmed
    for one in (client, *others):  # the first asks for a position, the others for the next one
        one.send("GET key")
        world.run_for(200)
    assert not any(one.received for one in (client, *others))
    step_down(world, leader)
    world.run_for(1_000)
    world.paused.clear()
    world.until(lambda: all(one.received for one in (client, *others)))
    for one in (client, *others):
        assert one.received.startswith((b"-MOVED ", b"$3\r\nold"))


def test_a_read_that_waits_for_memory_sees_what_is_written_meanwhile(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    world, leader, client = served()
    writer = world.connect(leader)
    memory = world.nodes[leader].service.memory
    with monkeypatch.context() as patch:
        patch.setattr(memory, "scarce", True)
        patch.setattr(memory, "admits", lambda *_, **__: False)
        client.send("GET key")
        world.settle()
        assert not client.received
        writer.send("SET key new")
        world.settle()
    world.until(lambda: bool(client.received))
    assert client.received == b"$3\r\nnew\r\n"


def test_a_position_is_also_for_reads_that_follow_the_replies_to_those_before() -> None:
    world, leader, first = served()
    second = world.connect(leader)
    raft = world.nodes[leader].replicas[1].raft
    assert raft._leadership is not None
    before = raft._leadership.reads.context
    world.conditions.network_us = (500, 500)

    def ask_again() -> None:
        first.on_data = None
        first.send("GET key")

    first.on_data = ask_again
    first.send("GET key")
    world.run_for(100)
    second.send("GET key")
    world.run_for(2_500)
    assert first.received == b"$3\r\nold\r\n" * 2
    assert second.received == b"$3\r\nold\r\n"
    assert raft._leadership.reads.context == before + 2


@pytest.mark.slow
def test_on_a_slow_network_reads_do_not_wait_for_the_position_of_earlier_ones() -> None:
    world, leader, first = served()
    second = world.connect(leader)
    world.conditions.network_us = (10_000, 10_000)
    world.tick(5)
    first.send("GET key")
    world.run_for(5_000)
    second.send("GET key")
    world.run_for(25_000)
    assert first.received == second.received == b"$3\r\nold\r\n"


def test_a_replica_that_has_retired_collects_no_more_reads() -> None:
    """Nobody would ask for a position for them: `Replica.read` lets other replicas serve them."""
    world, leader, client = served()
    replica: Any = world.nodes[leader].replicas[1]
    rerouted: list[Any] = []
    replica.read = rerouted.append
    replica.reads.retired = True
    client.send("GET key")
    world.run_for(200)
    assert len(rerouted) == 1
    assert not replica.reads.collecting
