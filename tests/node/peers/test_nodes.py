"""Nodes join and leave the cluster: registration, the config table, connections."""

from dataclasses import replace

import pytest

from eraft import limits
from eraft.errors import StoreStalled
from eraft.metaserver.initial_table import bootstrap_table
from eraft.node.admin.admin_client import AdminClient
from eraft.node.peers.handshake import MAIN, Handshakes, Hello
from tests.sim.conditions import Conditions
from tests.sim.world import World

CHECKS = 3
"""Comparisons of the replicas in 220 ticks, at most."""


@pytest.mark.slow
def test_a_node_that_bootstrapped_nothing_registers_and_hosts_groups() -> None:
    world = World(nodes=5, members=3)
    world.until(lambda: all(len(node.table.nodes) == 5 for node in world.nodes.values()))
    world.until(lambda: all(node.table.nodes[5].client for node in world.nodes.values()))
    assert world.meta(5, "JOIN", "1", "3", "4", "5").startswith(b"$")
    assert world.meta(4, "OPEN").startswith(b"$")
    world.until(lambda: world.leader(1) != 0)
    client = world.connect(world.leader(1))
    client.send("SET a 1", "GET a")
    world.until(lambda: client.received == b"+OK\r\n$1\r\n1\r\n")


@pytest.mark.ci
def test_a_refused_registration_is_not_asked_for_all_the_time(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Nobody tells a stranger that it is refused: it asks on and on, which costs no entries."""
    monkeypatch.setattr(limits, "TABLE_NODES", 3)
    world = World(nodes=4, members=3)
    world.tick(100)
    leader = world.nodes[world.leader(0)].replicas[0]
    before = leader.applied
    world.tick(220)
    assert 1 <= leader.applied - before <= 3 + CHECKS
    assert world.nodes[4].catalog.refusal
    monkeypatch.setattr(limits, "TABLE_NODES", 4)
    world.until(lambda: 4 in world.nodes[1].table.nodes, 400)


@pytest.mark.slow
def test_no_power_cut_leads_back_before_the_config_table_that_a_node_has_acted_on() -> None:
    """Otherwise it would admit a wiped or removed node that it has refused before."""
    world = World(conditions=Conditions(flush_us=(300_000, 300_000)))
    world.until(lambda: world.ready(0))
    victim = next(it for it in world.ids if it != world.leader(0))
    for gid in range(1, 5):
        assert world.meta(world.leader(0), "JOIN", str(gid), "1").startswith(b"$")
        for _ in range(4):
            world.tick()
            acted_on = world.nodes[victim].table.version
            world.crash(victim)
            world.start(victim)
            assert world.nodes[victim].table.version >= acted_on
    world.until(lambda: 4 in world.nodes[victim].table.groups)


def test_a_config_table_that_the_store_has_no_room_for_just_now_is_acted_on_later(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    world = World()
    world.until(lambda: world.ready(0))
    victim = next(it for it in world.ids if it != world.leader(0))

    def stall(*_: object) -> None:
        raise StoreStalled("test")

    with monkeypatch.context() as patch:
        patch.setattr(world.disks[victim].store, "write", stall)
        assert world.meta(world.leader(0), "JOIN", "1", "1").startswith(b"$")
        world.tick(20)
        assert 1 not in world.nodes[victim].table.groups
    world.until(lambda: 1 in world.nodes[victim].table.groups)


def test_no_node_listens_any_longer_to_one_that_was_removed() -> None:
    """It runs on, and does not hear of its removal: its connections end at the other side."""
    world = World(nodes=4, members=3)
    world.until(lambda: all(4 in node.table.nodes for node in world.nodes.values()))
    world.until(lambda: world.ready(0))
    world.network.block(1, 4)
    world.network.block(2, 4)
    world.network.block(3, 4)
    assert world.meta(1, "FORGET", "4").startswith(b"$")
    world.until(lambda: all(4 not in world.nodes[it].table.nodes for it in world.founders))
    assert not any(link.up for link in world.network.links.values() if 4 in (link.sender, link.to))
    assert 4 in world.nodes[4].table.nodes
    version = world.table.version
    admin = AdminClient(world.nodes[4], lambda: None, lambda why, at_once: None)
    with world.acting(4):
        admin.receive(b"META JOIN 1 1 2 3\r\n")
    world.tick(40)
    assert world.table.version == version


def test_a_removed_node_counts_as_no_broken_link_when_its_connection_ends() -> None:
    world = World(nodes=4, members=3)
    world.until(lambda: all(4 in node.table.nodes for node in world.nodes.values()))
    world.until(lambda: world.ready(0))
    assert world.meta(1, "FORGET", "4").startswith(b"$")
    node = world.nodes[1]
    world.until(lambda: 4 not in node.table.nodes)
    with world.acting(1):
        node.on_peer_down(4)
    world.tick(60)
    assert not node.links.broken


def test_once_a_node_has_registered_its_store_any_other_one_is_hung_up_on() -> None:
    handshakes = Handshakes()
    ended: list[tuple[str, str]] = []
    for store_id in ("a", "b", "c"):
        hello = Hello(1, store_id, MAIN)
        forget = handshakes.keep(
            hello, lambda why, store_id=store_id: ended.append((store_id, why))
        )
    forget()
    table = bootstrap_table({1: "10.0.0.1:7000"})
    handshakes.enforce(table)
    assert not ended
    table = replace(table, nodes={1: replace(table.nodes[1], store_id="b")})
    handshakes.enforce(table)
    handshakes.enforce(table)
    ((ended_id, why),) = ended
    assert ended_id == "a"
    assert why.startswith("node 1 comes with another store than the one it registered")


def test_a_node_that_has_moved_tells_its_new_address() -> None:
    world = World()
    world.until(lambda: all(world.table.nodes[it].client for it in world.ids))
    address = replace(world.nodes[3].address, peer="10.0.1.3:7000")
    world.nodes[3].catalog._address = address
    world.until(lambda: all(node.table.nodes[3] == address for node in world.nodes.values()))
