"""What clients are told when leaders change: each gets its own reply, and none waits in vain."""

import pytest

from eraft import limits
from eraft.node.replica.proposals import PROPOSED_S
from eraft.node.turn import Turn, hold_of
from eraft.types import METASERVER_GID
from tests.node.clients.steering import lead, led_by_one
from tests.sim.conditions import Conditions
from tests.sim.opening import opened
from tests.sim.world import World

OK = b"+OK\r\n"
NOT_EXECUTED = b"-TRYAGAIN The write was not executed, the leader has changed\r\n"
CLIENT_TIMEOUT_S = 5.0
"""The shortest one that the manual recommends."""
UNKNOWN = b"-TIMEOUT outcome unknown\r\n"


@pytest.mark.slow
@pytest.mark.parametrize("gid", [METASERVER_GID, 1])
def test_all_nodes_hear_at_once_who_leads_now(world: World, gid: int) -> None:
    world.crash(world.leader(gid))
    world.until(lambda: world.leader(gid) != 0)
    assert world.ready(gid)


@pytest.mark.slow
@pytest.mark.parametrize("election_ticks", [3, limits.ELECTION_TICKS, 40])
def test_commands_are_held_for_as_long_as_an_election_takes(election_ticks: int) -> None:
    world = opened(seed=3, conditions=Conditions(election_ticks=election_ticks))
    leader = world.leader(1)
    others = world.others(leader)
    writer, reader = (world.connect(node_id) for node_id in others)
    reader.ask("READONLY")
    world.crash(leader)
    writer.send("SET k v")
    reader.send("GET k")
    world.until(lambda: writer.received != b"" and reader.received != OK)
    assert writer.received.startswith((OK, b"-MOVED")), "none is told that the cluster is down"
    assert reader.received.startswith((OK + b"$", OK + b"-MOVED"))


@pytest.mark.slow
def test_no_election_takes_longer_than_clients_wait() -> None:
    world = opened(conditions=Conditions(election_ticks=100))
    world.crash(world.leader(1))
    client = world.connect(next(iter(world.nodes)))
    sent_s = world.now_s
    client.send("GET k")
    world.until(lambda: bool(client.received))
    assert client.received == b"-CLUSTERDOWN The cluster is down\r\n"
    assert world.now_s - sent_s < CLIENT_TIMEOUT_S


@pytest.mark.parametrize("election_s", [0.1, 1.0, 10.0])
def test_a_command_that_was_held_still_has_time_to_be_executed(election_s: float) -> None:
    turn = Turn(0, 0.0, hold_of(election_s))
    assert turn.hold_s + PROPOSED_S <= turn.answer_s < CLIENT_TIMEOUT_S


def test_overwritten_proposals_do_not_take_the_replies_of_later_ones(world: World) -> None:
    leader = world.leader(1)
    world.isolate(leader)
    lost = world.connect(leader)
    for number in range(40):
        lost.ask(f"INCR lost{number}")
    world.until(lambda: world.leader(1) not in (0, leader))
    world.heal()
    world.until(lambda: bool(lost.received))
    lead(world, 1, leader)
    client = world.connect(leader)
    for command in ("SET n 5", "INCR n", "STRLEN n", "APPEND n 00", "GET n"):
        client.ask(command)
    assert client.received == OK + b":6\r\n:1\r\n:3\r\n$3\r\n600\r\n"
    replies = lost.received.count(NOT_EXECUTED), lost.received.count(UNKNOWN)
    assert sum(replies) == 40 and min(replies) > 0


def test_a_read_does_not_wait_for_the_writes_of_others(world: World) -> None:
    leader = world.leader(1)
    world.stalled.update(world.others(leader))
    writer, reader = world.connect(leader), world.connect(leader)
    writer.ask("SET a 1", "GET a")
    reader.ask("GET b")
    assert (writer.received, reader.received) == (b"", b"$-1\r\n")
    world.stalled.clear()
    world.settle()
    assert writer.received == OK + b"$1\r\n1\r\n"


@pytest.mark.slow
def test_a_read_behind_a_write_that_was_overwritten_holds_up_no_later_read(world: World) -> None:
    leader = world.leader(1)
    followers = world.others(leader)
    world.stalled.update(followers)
    lost = world.connect(leader)
    for number in range(40):
        lost.ask(f"INCR lost{number}")
    lost.ask("GET lost1")
    world.isolate(leader)
    for node_id in followers:
        world.crash(node_id)
    world.stalled.clear()
    for node_id in followers:
        world.start(node_id)
    world.until(lambda: world.leader(1) in followers)
    world.heal()
    lead(world, 1, leader)
    world.tick(60)
    client = world.connect(leader)
    assert client.ask("GET n") == b"$-1\r\n"


def test_a_write_whose_index_a_snapshot_skipped_is_unknown() -> None:
    """The others have committed it, but the replica that proposed it never sees its entry."""
    small = Conditions(segment_bytes=8 * 1024, retention_bytes=1024, tail_bytes=1024)
    world = opened(conditions=small)
    leader = world.leader(1)
    for other in world.ids:
        if other != leader:
            world.network.block(other, leader)
    client = world.connect(leader)
    client.ask("INCR n")
    sent_s, skipped = world.now_s, world.nodes[leader].replicas[1].raft.last_index
    world.isolate(leader)
    world.until(lambda: world.leader(1) not in (0, leader))
    successor = world.nodes[world.leader(1)]
    writer = world.connect(successor.identity.node_id)
    while successor.log.groups[1].base_index < skipped:
        for _ in range(20):
            writer.ask("SET filling " + 1000 * "x")
        world.tick()  # which begins a flush, if it is due
    assert writer.ask("GET n").endswith(b"$1\r\n1\r\n")
    assert client.received == b""
    world.heal()
    world.until(lambda: bool(client.received))
    assert client.received == UNKNOWN
    assert world.now_s - sent_s < limits.ANSWER_DEADLINE_S, "the snapshot says it, no deadline"


def test_a_flush_that_one_of_two_groups_refused_has_an_unknown_outcome() -> None:
    world, leader = led_by_one()
    client = world.connect(leader)
    with world.acting(leader) as node:  # before it is in an entry
        client.client.receive(b"FLUSHALL\r\n")
        node.replicas[1].raft.step_down("test")
    world.settle()
    assert client.received == UNKNOWN


@pytest.mark.slow
def test_a_deposed_leader_does_not_claim_the_term_of_its_successor(world: World) -> None:
    leader = world.leader(1)
    node = world.nodes[leader]
    inbound = world.inbounds[leader]
    take = inbound.take

    def take_and_tick(node_id: int, kind: int, body: bytes) -> None:
        """A busy event loop has ticks between what arrives and the turn for it."""
        take(node_id, kind, body)
        node.gossip.announce_soon()
        node.tick()

    inbound.take = take_and_tick  # type: ignore[method-assign]
    replica = node.replicas[1]
    successor = next(it for it in replica.raft.conf.voters if it != replica.replica_id)
    replica.raft.transfer_leadership(successor)
    node.turn.touch(replica)
    world.until(lambda: world.leader(1) not in (0, leader))
    del inbound.take
    for node_id in world.ids:
        client = world.connect(node_id)
        client.send("GET a")
        world.tick(60)
        assert client.received.startswith((b"-MOVED", b"$-1"))
