"""Within 5 s of a broken link, each node serves all databases or sends its clients away."""

from collections.abc import Callable

import pytest

from eraft import databases, features
from eraft.node.monitoring import health
from tests.sim.opening import opened
from tests.sim.world import World

pytestmark = pytest.mark.slow

FIVE_S = 100
"""In ticks."""


def drop(world: World, sender: int, to: int) -> None:
    """Lose all frames in one direction, while the connections stay."""
    world.network.filter = lambda *link: link[:2] != (sender, to)


CUTS: dict[str, Callable[[World, int, int], object]] = {
    "reset": lambda world, leader, front: world.cut_link(leader, front),
    "silent": World.silence_link,
    "to the leader": lambda world, leader, front: world.network.block(front, leader),
    "from the leader": lambda world, leader, front: world.network.block(leader, front),
    "frames to the leader": lambda world, leader, front: drop(world, front, leader),
    "frames from the leader": lambda world, leader, front: drop(world, leader, front),
}


def settled(**how: object) -> World:
    """Return a cluster in which no link counts as recently broken."""
    world = opened(**{"groups": 2, "mode": "standalone", **how})
    world.until(lambda: not any(it.links.announced_count for it in world.nodes.values()))
    return world


def leader_of_database_0(world: World) -> int:
    return world.leader(world.table.owner(databases.BUCKET_OF[0]))


def terms(world: World, node_id: int) -> list[int]:
    return [it.raft.term for it in world.nodes[node_id].replicas.values()]


@pytest.mark.parametrize("cut", CUTS)
def test_the_node_that_reaches_both_ends_takes_over(cut: str) -> None:
    world = settled()
    leader = leader_of_database_0(world)
    front, third = world.others(leader)
    worker, subscriber, writer = map(world.connect, (front, front, front))
    worker.ask("BRPOP jobs 0")
    subscriber.ask("SUBSCRIBE news")
    CUTS[cut](world, leader, front)
    writer.send("INCR n", "LPUSH jobs job", "PUBLISH news hello")
    world.until(lambda: b"job\r" in worker.received and b"hello" in subscriber.received, FIVE_S)
    assert writer.received.startswith(b":1\r\n:1\r\n:")
    world.until(lambda: {world.leader(gid) for gid in range(3)} == {third}, 20)
    assert not (worker.closed or subscriber.closed)


@pytest.mark.ci
def test_balancing_waits_until_the_link_is_mended() -> None:
    world = settled()
    world.cut_link(1, 2)
    world.until(lambda: all(world.leader(gid) == 3 for gid in range(3)), FIVE_S)
    before = terms(world, 3)
    world.tick(320)
    assert terms(world, 3) == before
    world.heal()
    world.until(lambda: world.leader(1) != world.leader(2))


def test_a_node_without_a_replica_is_served_too() -> None:
    world = settled(groups=1, nodes=4, replicas=3)
    client = world.connect(4)
    CUTS["silent"](world, world.leader(1), 4)
    client.send("INCR n")
    world.until(lambda: client.received == b":1\r\n", FIVE_S)


@pytest.mark.parametrize("cut", CUTS)
def test_a_node_that_no_transfer_helps_closes_its_clients_and_says_why(
    cut: str, caplog: pytest.LogCaptureFixture
) -> None:
    world = settled(replicas=1)
    node = world.nodes[3]
    blocked, elsewhere = world.connect(3), world.connect(1)
    blocked.ask("BRPOP jobs 0")
    CUTS[cut](world, 1, 3)
    world.until(lambda: bool(blocked.closed), FIVE_S)
    why = "this node reaches no leader of group 1, though other nodes do: it has no link to node 1"
    assert why in caplog.text
    assert why in health.unready_reasons(node)
    assert why in health.warnings(node)
    assert not elsewhere.closed
    world.network.filter = None
    world.heal()
    world.until(lambda: not node.availability.refuses_clients, FIVE_S)
    assert world.connect(3).ask("INCR n") == b":1\r\n"


def test_a_short_drop_in_the_counts_of_others_does_not_delay_the_dismissal() -> None:
    world = settled(replicas=1)
    client = world.connect(3)
    world.cut_link(1, 3)
    world.until(lambda: not world.nodes[3].links.hears(1))
    peer = world.nodes[3].peers[2]
    told = peer.reach
    drop(world, 2, 3)
    peer.reach = told._replace(leaders=0)
    world.tick(2)
    peer.reach, world.network.filter = told, None
    world.until(lambda: bool(client.closed), 25)


def test_a_group_that_nobody_reaches_closes_no_client() -> None:
    world = settled(replicas=1)
    clients = [world.connect(2), world.connect(3)]
    world.crash(1)
    world.tick(FIVE_S)
    assert not any(it.closed for it in clients)


def test_a_node_that_dies_and_returns_link_by_link_causes_no_transfer() -> None:
    world = settled(groups=1, nodes=4, replicas=3, seed=2)
    leader, before = world.leader(1), terms(world, 1)
    world.isolate(4)
    world.tick(30)
    for node_id in world.others(leader, 4):
        world.network.unblock(node_id, 4)
        world.network.unblock(4, node_id)
    world.network.dial_all()
    world.tick(20)
    world.heal()
    world.tick(40)
    assert terms(world, 1) == before


def test_cluster_mode_closes_only_the_subscribers_that_would_miss_messages() -> None:
    world = settled(replicas=1, mode="cluster")
    client, subscriber = world.connect(2), world.connect(2)
    subscriber.ask("SUBSCRIBE news")
    world.cut_link(1, 2)
    world.until(lambda: bool(subscriber.closed), FIVE_S)
    owners = world.table.owners()
    channel = next(it for it in "abcdefgh" if owners[world.bucket_of(it.encode())] == 2)
    assert b"ssubscribe" in client.ask(f"SSUBSCRIBE {channel}")
    world.tick(10)
    assert not client.closed


@pytest.mark.ci
def test_nodes_of_an_older_release_are_told_nothing_new(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(features, "LINK_HEALTH", features.LINK_HEALTH + 100)
    world = settled(groups=1)
    alone = world.others(world.leader(1))[0]
    client = world.connect(alone)
    world.cut_link(alone, world.leader(1))
    world.tick(FIVE_S)
    assert not any(it.reach for node in world.nodes.values() for it in node.peers.values())
    assert not client.closed
    world.until(lambda: bool(client.closed))


def test_a_node_that_looks_itself_up_among_its_peers_has_no_broken_link() -> None:
    world = opened()
    leader = world.leader(1)
    node = world.nodes[leader]
    assert not node.peers[leader].connected
    world.tick(60)
    assert not node.links.broken
    assert world.leader(1) == leader
