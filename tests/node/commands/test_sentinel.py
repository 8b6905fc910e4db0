"""Sentinel's discovery commands, and +switch-master."""

from dataclasses import replace

import pytest

from eraft import features, limits
from tests.node.commands.decoding import decoded
from tests.node.commands.sentinels import described, master
from tests.sim.opening import opened


def test_the_first_master_is_the_leader_of_database_0() -> None:
    world = opened(mode="standalone")
    for client in map(world.connect, world.ids):
        assert master(client) == world.leader(1)
        usual, _ = described(client, "SENTINEL MASTERS")
        assert (usual[b"name"], usual[b"flags"]) == (b"mymaster", b"master")
        others = [it[b"ip"] for it in described(client, "SENTINEL SENTINELS jobs")]
        assert others == [b"10.0.0.%d" % it for it in world.others(client.node_id)]
        assert client.ask("SENTINEL REPLICAS jobs") == b"*0\r\n"


def test_a_dead_master_is_replaced_before_the_election_and_only_once() -> None:
    world = opened(mode="standalone")
    old = world.leader(1)
    new, other = world.others(old)
    client, subscriber = world.connect(other), world.connect(other)
    subscriber.ask("SUBSCRIBE +switch-master")
    assert master(client) == old
    subscriber.received = b""
    world.crash(old)
    world.until(lambda: bool(subscriber.received))
    assert not world.leader(1)
    world.start(old)
    world.until(lambda: world.ready(1))
    assert master(client) == new
    switch = b"jobs 10.0.0.%d 6379 10.0.0.%d 6379" % (old, new)
    assert decoded(subscriber.received) == [b"message", b"+switch-master", switch]


def test_a_master_that_only_stops_leading_stays() -> None:
    world = opened(mode="standalone")
    client = world.connect(1)
    old = master(client)
    with world.acting(old) as node:
        raft = node.replicas[1].raft
        raft.transfer_leadership(raft.status().peers[0].replica_id)
        node.turn.touch(node.replicas[1])
    world.until(lambda: world.ready(1) and world.leader(1) != old)
    assert master(client) == old


def test_names_take_bounded_memory() -> None:
    world = opened(nodes=1, mode="standalone")
    client = world.connect(1)
    for number in range(limits.SENTINEL_NAMES + 1):
        master(client, str(number))
    assert len(world.nodes[1].service.context.master.names) == limits.SENTINEL_NAMES
    assert client.ask("SENTINEL MASTER " + "x" * 257).startswith(b"-ERR No such master")


def test_cluster_mode_says_what_to_do() -> None:
    assert b"use a client for Redis Cluster" in opened(nodes=1).connect(1).ask("SENTINEL MASTERS")


def test_a_client_without_tls_is_not_told_of_a_node_that_requires_it() -> None:
    world = opened(mode="standalone")
    leader = world.leader(1)
    client = world.connect(world.others(leader)[0])
    nodes = world.nodes[client.node_id].service.context.router.table.nodes
    nodes[leader] = replace(nodes[leader], client="", client_tls="10.0.0.9:7379")
    assert master(client) == client.node_id
    assert [it[b"port"] for it in described(client, "SENTINEL SENTINELS jobs")] == [b"6379"]


@pytest.mark.slow
@pytest.mark.parametrize("old_is_plain", [True, False])
def test_a_switch_names_only_nodes_with_the_port_of_the_subscriber(old_is_plain: bool) -> None:
    world = opened(mode="standalone")
    old = world.leader(1)
    new, own = world.others(old)
    nodes = world.nodes[own].service.context.router.table.nodes
    for it in [new] if old_is_plain else [new, old]:
        nodes[it] = replace(nodes[it], client="", client_tls=f"10.0.0.{it}:7379")
    subscriber = world.connect(own)
    assert master(subscriber) == (old if old_is_plain else own)
    subscriber.ask("SUBSCRIBE +switch-master")
    subscriber.received = b""
    world.crash(old)
    world.until(lambda: bool(world.leader(1)))
    if old_is_plain:
        assert decoded(subscriber.received)[2] == b"jobs 10.0.0.%d 6379 10.0.0.%d 6379" % (old, own)
    else:
        assert not subscriber.received


def test_a_dead_master_is_reported_as_down_before_the_switch() -> None:
    world = opened(mode="standalone")
    old = world.leader(1)
    new, other = world.others(old)
    subscriber = world.connect(other)
    assert master(subscriber) == old
    subscriber.ask("PSUBSCRIBE *")
    subscriber.received = b""
    world.crash(old)
    world.until(lambda: b"+switch-master" in subscriber.received)
    assert [it[2:] for it in decoded(b"*3\r\n" + subscriber.received)] == [
        [b"+sdown", b"master jobs 10.0.0.%d 6379" % old],
        [b"+odown", b"master jobs 10.0.0.%d 6379 #quorum 2/2" % old],
        [b"+switch-master", b"jobs 10.0.0.%d 6379 10.0.0.%d 6379" % (old, new)],
    ]


@pytest.mark.parametrize("is_upgraded", [True, False])
def test_a_node_that_nobody_has_asked_tells_of_the_switch(monkeypatch, is_upgraded: bool) -> None:
    world = opened(mode="standalone")
    monkeypatch.setattr(features, "MASTER_NAMES", world.table.protocol + (not is_upgraded))
    old = world.leader(1)
    subscriber = world.connect(world.others(old)[0])
    subscriber.ask("PSUBSCRIBE *")
    for name in "jobs", "jöbs", "x" * (limits.NAME_CHARS + 1):
        assert master(world.connect(old), name) == old
    world.tick(round(2 * limits.LEADS_INTERVAL_S / limits.TICK_S))
    world.crash(old)
    world.until(lambda: world.ready(1))
    assert subscriber.received.count(b"+switch-master") == is_upgraded


def test_the_quorum_is_a_majority_of_the_nodes() -> None:
    world = opened(mode="standalone")
    client = world.connect(1)
    assert client.ask("SENTINEL CKQUORUM jobs").startswith(b"+OK 3 usable Sentinels.")
    for node_id, reply in (3, b"+OK 2 usable"), (2, b"-NOQUORUM 1 usable"):
        world.crash(node_id)
        world.until(lambda it=reply: client.ask("SENTINEL CKQUORUM jobs").startswith(it), 20)


def test_a_node_has_the_id_by_which_the_others_list_it() -> None:
    world = opened(nodes=2, mode="standalone")
    (other,) = described(world.connect(1), "SENTINEL SENTINELS jobs")
    assert decoded(world.connect(2).ask("SENTINEL MYID")) == other[b"runid"]


@pytest.mark.parametrize(
    "commands",
    [
        ["PUBLISH +switch-master false"],
        ["MULTI", "PUBLISH +sdown false", "EXEC"],
        ["EVAL \"return redis.call('PUBLISH', '+odown', 'false')\" 0"],
    ],
)
def test_no_application_publishes_on_the_channels_of_sentinel(commands: list[str]) -> None:
    world = opened(nodes=1, mode="standalone")
    client, subscriber = world.connect(1), world.connect(1)
    subscriber.ask("PSUBSCRIBE *")
    client.send(*commands, "PUBLISH +news true")
    world.until(lambda: b"true" in subscriber.received)
    assert b"-ERR only a sentinel publishes on this channel" in client.received
    assert b"false" not in subscriber.received
