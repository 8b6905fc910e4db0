"""Lease reads on whole nodes. The simulator checks that nobody is elected within a lease."""

from __future__ import annotations

import pytest

from eraft import limits
from eraft.raft.kinds import HEARTBEAT
from tests.sim.conditions import Conditions
from tests.sim.conversation import Conversation
from tests.sim.lease_faults import enable_leases, rush
from tests.sim.opening import opened, reopened
from tests.sim.world import World

pytestmark = pytest.mark.slow

GID = 1
SEED = 2
"""With that of the copied disks, nodes would use the ids of their first requests again."""
STEP_US = 5_000
OK = b"+OK\r\n"
GET = b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n"
OLD = b"$3\r\nold\r\n"


def ask(world: World, node_id: int, command: str) -> bytes:
    client = world.connect(node_id)
    client.send(command)
    world.settle()
    world.until(lambda: bool(client.received))
    return client.received


def ask_at_once(world: World, node_id: int, *commands: str) -> bytes:
    """Return what is answered while no time passes."""
    client = world.connect(node_id)
    for command in commands:
        client.send(command)
    world.settle()
    return client.received


def has_lease(world: World, node_id: int) -> bool:
    return world.nodes[node_id].replicas[GID].raft.has_lease


def leased(mode: str = "cluster") -> tuple[World, int]:
    """Return a cluster in which `k` is "old", and its leader, which has a lease."""
    world = reopened(1, 3, SEED, Conditions(), mode=mode)
    enable_leases(world)
    leader = world.leader(GID)
    assert ask(world, leader, "SET k old") == OK
    world.until(lambda: has_lease(world, leader))
    return world, leader


def silence(world: World, leader: int) -> None:
    """Let nothing reach the leader or leave it. Its connections stay open."""
    for other in world.others(leader):
        world.network.block(leader, other)
        world.network.block(other, leader)


def replace_soonest(world: World, leader: int) -> None:
    """Let the others elect a leader as early as they will."""
    for _ in range(1000):
        for other in world.others(leader):
            rush(world, other, GID)
            world.run_for(STEP_US)
            if world.leader(GID) not in (0, leader):
                return
    raise AssertionError("no other leader is elected")


@pytest.mark.parametrize("mode", ["cluster", "standalone"])
@pytest.mark.parametrize(
    ("command", "reply"),
    [
        ("GET k", OLD),
        ("STRLEN k", b":3\r\n"),
        ("LLEN nothing", b":0\r\n"),
        ("DBSIZE", b":1\r\n"),
        ("EVAL_RO \"return redis.call('GET', KEYS[1])\" 1 k", OLD),
        ("WATCH k", OK),
    ],
)
def test_a_leader_with_a_lease_asks_nobody(mode: str, command: str, reply: bytes) -> None:
    world, leader = leased(mode)
    silence(world, leader)
    assert ask_at_once(world, leader, command) == reply


@pytest.mark.parametrize("mode", ["cluster", "standalone"])
def test_reads_at_another_node_need_no_round(mode: str) -> None:
    world, leader = leased(mode)
    heartbeats = world.checks.sent[HEARTBEAT]
    commands = ["GET k"] if world.standalone else ["READONLY", "GET k"]
    assert ask_at_once(world, world.others(leader)[0], *commands).endswith(OLD)
    assert world.checks.sent[HEARTBEAT] == heartbeats


def test_a_read_sees_the_write_before_it() -> None:
    world, leader = leased()
    assert ask_at_once(world, leader, "RPUSH list a b", "LRANGE list 1 1").endswith(b"b\r\n")


def test_a_paused_leader_has_lost_its_lease_before_its_next_tick() -> None:
    world, leader = leased()
    silence(world, leader)
    world.paused.add(leader)
    replace_soonest(world, leader)
    assert ask(world, world.leader(GID), "SET k new") == OK
    world.paused.clear()
    assert ask_at_once(world, leader, "GET k") == b""


def test_a_slow_leader_has_lost_its_lease_when_fast_voters_replace_it() -> None:
    world, leader = leased()
    # Clocks only go forward: the leader's keeps its rate, and the others run 40% faster.
    world.clock_rate |= dict.fromkeys(world.others(leader), 1.4)
    world.tick(2 * limits.ELECTION_TICKS)
    assert has_lease(world, leader)
    silence(world, leader)
    replace_soonest(world, leader)


def test_voters_keep_their_promises_over_a_restart() -> None:
    world, leader = leased()
    silence(world, leader)
    for other in world.others(leader):
        world.crash(other)
        world.start(other)
    replace_soonest(world, leader)


def test_a_node_promises_nothing_until_its_next_start_would_know() -> None:
    world = reopened(1, 3, SEED, Conditions())
    world.conditions.flush_us = (3_000_000, 3_000_000)
    leader = world.leader(GID)
    assert ask(world, leader, "CONFIG SET lease-reads yes") == OK
    world.tick(limits.ELECTION_TICKS)
    assert not has_lease(world, leader), "no store is flushed yet"
    world.until(lambda: has_lease(world, leader))


def test_a_transfer_does_not_wait_for_promises() -> None:
    world, leader = leased()
    successor = world.others(leader)[0]
    with world.acting(leader) as node:
        replica = node.replicas[GID]
        replica.raft.transfer_leadership(world.nodes[successor].replicas[GID].replica_id)
        node.turn.touch(replica)
    world.settle()
    assert world.leader(GID) == successor
    world.until(lambda: has_lease(world, successor))


def test_the_setting_is_off_at_first_and_counts_for_all_nodes() -> None:
    world = reopened(1, 3, SEED, Conditions())
    leader = world.leader(GID)
    other = world.others(leader)[0]
    assert ask(world, leader, "CONFIG GET lease-reads").endswith(b"\r\nno\r\n")
    assert b"lease_reads:0\r\ngroups_leased:0\r" in ask(world, leader, "INFO eraft")
    assert ask(world, other, "CONFIG SET lease-reads maybe").startswith(b"-ERR")
    assert ask(world, other, "CONFIG SET lease-reads YES") == OK
    assert ask(world, leader, "CONFIG GET lease-reads").endswith(b"\r\nyes\r\n")
    world.until(lambda: has_lease(world, leader))
    assert b"lease_reads:1\r\ngroups_leased:1\r" in ask(world, leader, "INFO eraft")
    assert ask(world, other, "CONFIG SET lease-reads no") == OK
    silence(world, leader)
    assert ask_at_once(world, leader, "GET k") == b""


def test_the_setting_waits_for_the_end_of_an_upgrade(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.sim.world.PROTOCOL", 3)
    world = opened()
    assert b"upgrade finish" in ask(world, 1, "CONFIG SET lease-reads yes")
    assert ask(world, 1, "CONFIG SET lease-reads no") == OK


def output_before_a_turn(world: World, client: Conversation, command: bytes) -> bytes:
    with world.acting(client.node_id):
        client.client.receive(command)
    return b"".join(client.client.replies.output)


def reader(world: World, leader: int) -> Conversation:
    """Return a client whose reads are known to be small."""
    client = world.connect(leader)
    assert client.ask(GET) == OLD
    world.run_for(1)
    return client


@pytest.mark.parametrize("mode", ["cluster", "standalone"])
def test_a_leased_read_needs_no_turn_and_is_counted(mode: str) -> None:
    world, leader = leased(mode)
    client, node = reader(world, leader), world.nodes[leader]
    counted = sum(node.turn.timings.reads.counts), node.replicas[GID].loads.total
    assert output_before_a_turn(world, client, GET) == OLD
    assert sum(node.turn.timings.reads.counts) == counted[0] + 1
    assert node.replicas[GID].loads.total == counted[1] + 1


def test_a_read_waits_for_a_turn_once_the_lease_has_ended() -> None:
    world, leader = leased()
    client = reader(world, leader)
    silence(world, leader)
    world.until(lambda: not has_lease(world, leader))
    assert world.nodes[leader].replicas[GID].serving
    assert output_before_a_turn(world, client, GET) == b""


def test_a_leased_read_waits_for_a_committed_write_that_is_not_applied() -> None:
    world, leader = leased()
    client, replica = reader(world, leader), world.nodes[leader].replicas[GID]
    world.nodes[leader].throttle.on_measured = lambda *_: None
    world.nodes[leader].turn.throttled = True
    world.connect(leader).ask("SET k new")
    assert has_lease(world, leader) and replica.applied < replica.raft.commit
    assert output_before_a_turn(world, client, GET) == b""


def test_a_leased_read_follows_the_write_of_its_connection() -> None:
    world, leader = leased()
    client = reader(world, leader)
    client.send("SET k new")
    assert client.ask(GET) == OK + b"$3\r\nnew\r\n"
