"""Nodes come, go and are replaced, while clients write and other nodes fail."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import orjson
import pytest

from eraft.metaserver.operation_kinds import Operation
from eraft.metaserver.operations import Query
from eraft.metaserver.table import ConfigTable
from eraft.node.admin.admin_client import AdminClient
from eraft.node.node import Node
from eraft.node.table.meta_client import OnAnswer
from eraft.types import METASERVER_GID
from tests.cluster.nodes import command
from tests.node.replica.diverging import append, plant
from tests.sim.conditions import Conditions
from tests.sim.conversation import Conversation
from tests.sim.world import World

pytestmark = pytest.mark.slow


TICKS = 1200


class Writer:
    """A client that writes one key after the other to the leader of group 1."""

    def __init__(self, world: World) -> None:
        self.acknowledged: list[int] = []
        self._world = world
        self._next = 0
        self._conversation: Conversation | None = None

    def advance(self) -> None:
        """Take the answer if there is one, and send the next write."""
        conversation = self._conversation
        if conversation is not None and not conversation.closed:
            if not conversation.received:
                return
            if conversation.received == b"+OK\r\n":
                self.acknowledged.append(self._next)
                self._next += 1
                conversation.received = b""
                conversation.send(f"SET key-{self._next} {self._next}")
                return
            conversation.hang_up()
        self._conversation = None
        leader = self._world.leader(1)
        if leader:
            self._next += 1  # the outcome of the last one may be unknown
            self._conversation = self._world.connect(leader)
            self._conversation.send(f"SET key-{self._next} {self._next}")

    def check(self) -> None:
        """Check that every acknowledged write is there, by linearizable reads."""
        world = self._world
        conversation = world.connect(world.leader(1))
        conversation.send(*(f"GET key-{it}" for it in self.acknowledged))
        expected = b"".join(b"$%d\r\n%d\r\n" % (len(str(it)), it) for it in self.acknowledged)
        world.until(lambda: len(conversation.received) >= len(expected))
        assert conversation.received == expected


def spare(nodes: int = 5, conditions: Conditions | None = None) -> tuple[World, Writer]:
    """Return a cluster with the metaserver and group 1 on nodes 1 to 3, and a writer."""
    world = World(nodes, members=3, conditions=conditions)
    world.until(lambda: all(registered(world, node_id) for node_id in world.ids))
    assert world.meta(1, "JOIN", "1", "1", "2", "3").startswith(b"$")
    assert world.meta(1, "OPEN").startswith(b"$")
    world.until(lambda: world.ready(1))
    writer = Writer(world)
    until(world, writer, lambda: len(writer.acknowledged) > 20)
    return world, writer


def registered(world: World, node_id: int) -> bool:
    tables = [node.table for node in world.nodes.values()]
    return all(node_id in table.nodes and table.nodes[node_id].client for table in tables)


def changing(node: Node) -> str:
    """Return what a node, the leader of group 1, says of the change of its members."""
    return node.reconcilers.of(node.replicas[1]).what


def until(world: World, writer: Writer, condition: Callable[[], bool]) -> None:
    """Let time pass, and the writer write, until the condition holds."""
    for _ in range(TICKS):
        if condition():
            return
        writer.advance()
        world.tick()
    raise AssertionError(
        [
            (node_id, gid, node.reconcilers.of(replica).what, replica.raft.status())
            for node_id, node in world.nodes.items()
            for gid, replica in node.replicas.items()
        ]
    )


def change(world: World, node_id: int, gid: int, *words: str) -> None:
    reply = world.meta(node_id, "REPLICAS", str(gid), *words)
    assert reply.startswith(b"$"), reply


def settled(world: World, gid: int, *node_ids: int) -> bool:
    """Return whether the group is as wanted, on these nodes, and all nodes know it."""
    leader = world.leader(gid)
    if not leader:
        return False
    conf = world.nodes[leader].replicas[gid].raft.conf
    for node in world.nodes.values():
        group = node.table.groups[gid]
        if group.changing or sorted(group.node_ids) != sorted(node_ids):
            return False
    ids = tuple(sorted(it.replica_id for it in world.nodes[leader].table.groups[gid].replicas))
    return conf.voters == ids and not conf.learners and not conf.outgoing


def equal(world: World, gid: int, *node_ids: int) -> bool:
    replicas = [world.nodes[node_id].replicas[gid] for node_id in node_ids]
    return len({(it.applied, it.rows.digest) for it in replicas}) == 1


def lose(world: World, node_id: int) -> None:
    """Crash a node, and lose its disk for good."""
    world.crash(node_id)
    del world.disks[node_id]


def other(world: World, gid: int, *not_these: int) -> int:
    leader = world.leader(gid)
    return next(it for it in (1, 2, 3) if it != leader and it not in not_these)


@pytest.mark.parametrize("role", ["follower", "leader"])
def test_a_node_whose_disk_is_gone_is_replaced_while_clients_write(role: str) -> None:
    world, writer = spare()
    victim = world.leader(1) if role == "leader" else other(world, 1)
    lose(world, victim)
    asked = next(it for it in (1, 2, 3) if it != victim)
    until(world, writer, lambda: bool(world.leader(0) and world.leader(1)))
    for gid in (1, METASERVER_GID):
        change(world, asked, gid, "ADD", "4", "REMOVE", str(victim))
    node_ids = {1, 2, 3, 4} - {victim}
    until(world, writer, lambda: settled(world, 1, *node_ids) and settled(world, 0, *node_ids))
    assert world.meta(asked, "FORGET", str(victim)).startswith(b"$")
    written = len(writer.acknowledged)
    until(world, writer, lambda: len(writer.acknowledged) > written + 10)
    world.tick(20)
    world.until(lambda: equal(world, 1, *node_ids) and equal(world, 0, *node_ids))
    writer.check()


def test_a_living_leader_transfers_leadership_and_leaves() -> None:
    world, writer = spare()
    leader = world.leader(1)
    asked = other(world, 1)
    change(world, asked, 1, "ADD", "4", "REMOVE", str(leader))
    node_ids = {1, 2, 3, 4} - {leader}
    until(world, writer, lambda: settled(world, 1, *node_ids))
    world.tick(4)
    assert 1 not in world.nodes[leader].replicas
    assert world.nodes[leader].log.tombstones.keys() == {1}
    writer.check()


def test_a_leader_that_nobody_succeeds_removes_itself() -> None:
    world, writer = spare()
    leader = world.leader(1)
    conf = world.nodes[leader].replicas[1].raft.conf
    others = {1, 2, 3} - {leader}
    for it in others:
        world.nodes[it].leadership.leaving = True  # nobody there stands for election
    change(world, other(world, 1), 1, "ADD", "4", "REMOVE", str(leader))
    raft = world.nodes[min(others)].replicas[1].raft
    until(world, writer, lambda: not {*conf.voters} <= {*raft.conf.members})
    for it in others:
        world.nodes[it].leadership.leaving = False
    until(world, writer, lambda: settled(world, 1, *others, 4))
    writer.check()


def test_a_group_grows_and_shrinks() -> None:
    world, writer = spare()
    change(world, 1, 1, "ADD", "4", "5")
    until(world, writer, lambda: settled(world, 1, 1, 2, 3, 4, 5))
    change(world, 1, 1, "REMOVE", "1", "2")
    until(world, writer, lambda: settled(world, 1, 3, 4, 5))
    writer.check()


def test_the_new_node_dies_before_it_has_caught_up() -> None:
    world, writer = spare()
    victim = other(world, 1)
    lose(world, victim)
    world.isolate(4)
    asked = other(world, 1, victim)
    until(world, writer, lambda: bool(world.leader(0) and world.leader(1)))
    change(world, asked, 1, "ADD", "4", "REMOVE", str(victim))

    def learning() -> bool:
        leader = world.leader(1)
        return bool(leader and world.nodes[leader].replicas[1].raft.conf.learners)

    until(world, writer, learning)
    lose(world, 4)
    leader = world.nodes[world.leader(1)]
    what = leader.reconcilers.of(leader.replicas[1])
    until(world, writer, lambda: "cannot be reached" in what.what)
    change(world, asked, 1, "ADD", "5", "REMOVE", "4")
    node_ids = {1, 2, 3, 5} - {victim}
    until(world, writer, lambda: settled(world, 1, *node_ids))
    writer.check()


def test_the_leader_dies_in_the_middle_of_the_change() -> None:
    world, writer = spare()
    victim = other(world, 1)
    change(world, victim, 1, "ADD", "4", "REMOVE", str(victim))

    def begun() -> bool:
        leader = world.leader(1)
        return bool(leader and len(world.nodes[leader].replicas[1].raft.conf.members) == 4)

    until(world, writer, begun)
    leader = world.leader(1)
    world.crash(leader)
    node_ids = {1, 2, 3, 4} - {victim}
    until(world, writer, lambda: settled(world, 1, *node_ids))
    world.start(leader)
    until(world, writer, lambda: equal(world, 1, *node_ids))
    writer.check()


def test_what_would_lose_the_quorum_waits_and_says_so() -> None:
    world, writer = spare()
    leader = world.leader(1)
    down, leaves = (it for it in (1, 2, 3) if it != leader)
    world.crash(down)
    change(world, leader, 1, "REMOVE", str(leaves))

    def refuses() -> bool:
        found = world.leader(1)
        return bool(found) and "refuses" in changing(world.nodes[found])

    until(world, writer, refuses)
    world.tick(40)
    written = len(writer.acknowledged)
    until(world, writer, lambda: len(writer.acknowledged) > written)
    assert len(world.nodes[world.leader(1)].replicas[1].raft.conf.voters) == 3
    world.start(down)
    node_ids = {1, 2, 3} - {leaves}
    until(world, writer, lambda: settled(world, 1, *node_ids))
    writer.check()


def test_nothing_is_changed_before_the_metaserver_confirms_the_table(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A leader with an old table would bring removed replicas back."""
    world, writer = spare()
    leader = world.leader(1)
    node = world.nodes[leader]
    asked: list[tuple[Operation, OnAnswer]] = []
    with monkeypatch.context() as patch:
        patch.setattr(node.meta, "request", lambda *request: asked.append(request))
        change(world, other(world, 1), 1, "ADD", "4", "REMOVE", str(other(world, 1)))
        until(world, writer, lambda: bool(asked))
        asked.pop()[1]({"error": "no answer"})
        until(world, writer, lambda: bool(asked))
        assert asked[0][0] == Query()
        asked[0][1]({"ok": {"version": node.table.version + 1}})
        world.tick(40)
        assert len(asked) == 1
    conf = node.replicas[1].raft.conf
    assert conf.members == conf.voters and len(conf.voters) == 3
    assert "waits for the metaserver" in changing(node)
    assert world.meta(1, "JOIN", "2", "5").startswith(b"$")  # makes the next version
    until(world, writer, lambda: not node.table.groups[1].changing)
    writer.check()


def test_a_removed_node_that_was_away_finds_out_and_cleans_up() -> None:
    world, writer = spare()
    victim = other(world, 1)
    world.isolate(victim)
    asked = other(world, 1, victim)
    until(world, writer, lambda: bool(world.leader(0) and world.leader(1)))
    change(world, asked, 1, "ADD", "4", "REMOVE", str(victim))
    until(
        world,
        writer,
        lambda: not world.nodes[asked].table.groups[1].changing,
    )
    assert 1 in world.nodes[victim].replicas
    world.heal()
    until(world, writer, lambda: 1 not in world.nodes[victim].replicas)
    writer.check()


def test_a_replica_is_replaced_on_its_own_node() -> None:
    world, writer = spare()
    victim = other(world, 1)
    before = world.nodes[victim].replicas[1].replica_id
    change(world, victim, 1, "ADD", str(victim), "REMOVE", str(victim))
    until(world, writer, lambda: settled(world, 1, 1, 2, 3))
    assert world.nodes[victim].replicas[1].replica_id > before
    writer.check()


@pytest.mark.parametrize("where", ["its own node", "another node"])
@pytest.mark.parametrize("role", ["follower", "leader"])
def test_a_diverged_replica_is_replaced(role: str, where: str) -> None:
    world, writer = spare(conditions=Conditions(check_ticks=5))
    append(world, 1, b"watched")
    victim = world.leader(1) if role == "leader" else other(world, 1)
    before = world.nodes[victim].replicas[1].replica_id
    plant(world, victim, b"watched", b"wrong")
    append(world, 1, b"watched")
    until(world, writer, lambda: 1 in world.nodes[victim].quarantines)
    successor = victim if where == "its own node" else 4
    change(world, victim, 1, "ADD", str(successor), "REMOVE", str(victim))
    node_ids = {1, 2, 3} - {victim} | {successor}
    until(world, writer, lambda: settled(world, 1, *node_ids))
    until(world, writer, lambda: not world.nodes[victim].quarantines)
    assert world.nodes[victim].log.tombstones == {1: before}
    until(world, writer, lambda: equal(world, 1, *node_ids))
    writer.check()


def test_the_only_replica_moves_to_another_node() -> None:
    world = World(2, members=1)
    world.until(lambda: all(registered(world, node_id) for node_id in world.ids))
    assert world.meta(1, "JOIN", "1", "1").startswith(b"$")
    assert world.meta(1, "OPEN").startswith(b"$")
    world.until(lambda: world.ready(1))
    writer = Writer(world)
    for gid in (1, 0):
        change(world, 1, gid, "ADD", "2", "REMOVE", "1")
    until(world, writer, lambda: settled(world, 1, 2) and settled(world, 0, 2))
    assert world.meta(2, "FORGET", "1").startswith(b"$")
    written = len(writer.acknowledged)
    until(world, writer, lambda: len(writer.acknowledged) > written + 5)
    writer.check()


@pytest.mark.ci
def test_a_node_that_was_away_while_all_others_were_replaced_is_told_where_they_are() -> None:
    world, writer = spare(nodes=3)
    world.crash(3)
    for old, new in ((1, 4), (2, 5)):
        asked = 2 if old == 1 else 4
        assert world.add({it: f"10.0.0.{it}:7000" for it in world.nodes}) == new
        until(world, writer, lambda new=new: registered(world, new))
        for gid in (1, METASERVER_GID):
            change(world, asked, gid, "ADD", str(new), "REMOVE", str(old))
        node_ids = (2, 3, 4) if old == 1 else (3, 4, 5)
        until(
            world,
            writer,
            lambda node_ids=node_ids: all(settled(world, it, *node_ids) for it in (0, 1)),
        )
        assert world.meta(new, "FORGET", str(old)).startswith(b"$")
        lose(world, old)
    world.start(3)
    world.tick(100)
    assert world.nodes[3].table.nodes.keys() == {1, 2, 3}
    assert adopt(world, 3, replace(world.table, nodes={})).startswith(b"-ERR ")
    assert adopt(world, 3, replace(world.table, buckets=())).startswith(b"-ERR ")
    other_store = replace(world.table.nodes[3], store_id="another")
    nodes = {**world.table.nodes, 3: other_store}
    assert adopt(world, 3, replace(world.table, nodes=nodes, groups={})).startswith(b"-ERR ")
    assert adopt(world, 3, world.table).startswith(b"$")
    assert adopt(world, 3, world.table).startswith(b"$"), "there is nothing newer in it"
    until(world, writer, lambda: settled(world, 1, 3, 4, 5))
    world.until(lambda: equal(world, 1, 3, 4, 5) and equal(world, 0, 3, 4, 5))
    writer.check()


def adopt(world: World, node_id: int, table: ConfigTable) -> bytes:
    admin = AdminClient(world.nodes[node_id], lambda: None, lambda why, at_once: None)
    with world.acting(node_id):
        admin.receive(command("ADOPT", orjson.dumps({"table": table.to_dict(), "diffs": []})))
    world.settle()
    return admin.replies.take()
