"""Commands on all keys miss none while leaders move."""

from collections.abc import Callable
from typing import Any

import pytest

from eraft import limits
from eraft.node.routing.open_scans import SHARED_S, OpenScans
from tests.node.clients.steering import begin_transfer, keys_of, transfer
from tests.sim.conversation import Conversation
from tests.sim.opening import opened
from tests.sim.stock_client import cluster_client
from tests.sim.world import World

CHANGED = b"-CLUSTERDOWN The masters have changed, read the slots again\r\n"
DOWN = b"-CLUSTERDOWN The cluster is down\r\n"
KEYS_PER_GROUP = 6


def keys_in(world: World) -> list[str]:
    return sorted(key for gid in (1, 2) for key in keys_of(world, gid, KEYS_PER_GROUP))


def filled(*leaders: int) -> World:
    """Return a cluster of two groups with some keys, which these nodes lead."""
    world = opened(groups=2)
    for gid, node_id in enumerate(leaders, 1):
        transfer(world, gid, node_id)
        world.connect(node_id).ask(*(f"SET {it} v" for it in keys_of(world, gid, KEYS_PER_GROUP)))
    return world


def named(world: World, node_id: int, library: str = "redis-py") -> Conversation:
    client = world.connect(node_id)
    client.ask(f"CLIENT SETINFO LIB-NAME {library}")
    return client


def flushes_all(world: World, client: Any) -> bool:
    client.flushall()
    return all(world.connect(it).ask("DBSIZE") == b":0\r\n" for it in world.ids)


WHOLE: dict[str, Callable[[World, Any], bool]] = {
    "FLUSHALL": flushes_all,
    "SCAN": lambda world, client: sorted(client.scan_iter(count=2)) == keys_in(world),
    "KEYS": lambda world, client: sorted(client.keys(target_nodes="primaries")) == keys_in(world),
    "DBSIZE": lambda _, client: client.dbsize(target_nodes="primaries") == 2 * KEYS_PER_GROUP,
}


@pytest.mark.slow
@pytest.mark.parametrize("command", WHOLE)
@pytest.mark.parametrize(
    ("leaders", "is_redirected"), [((1, 1), False), ((1, 1), True), ((1, 2), False)]
)
def test_redis_py_gets_a_whole_result_after_a_replica_has_become_a_master(
    monkeypatch: pytest.MonkeyPatch, command: str, leaders: tuple[int, int], is_redirected: bool
) -> None:
    world = filled(*leaders)
    client = cluster_client(world, monkeypatch)
    client.get(keys_of(world, 1, 1)[0])  # until its first command it has no connection
    transfer(world, 2, 3)
    if is_redirected:
        assert client.get(keys_of(world, 2, 1)[0]) == "v"
    assert WHOLE[command](world, client)


@pytest.mark.slow
def test_redis_py_outlives_the_only_master(monkeypatch: pytest.MonkeyPatch) -> None:
    world = filled(1, 1)
    client = cluster_client(world, monkeypatch)
    world.crash(1)
    world.until(lambda: world.ready(1) and world.ready(2))
    assert WHOLE["SCAN"](world, client)


@pytest.mark.slow
def test_a_scan_keeps_a_group_whose_leader_moves(monkeypatch: pytest.MonkeyPatch) -> None:
    world = filled(1, 1)
    scan = cluster_client(world, monkeypatch).scan_iter(count=1)
    found = [next(scan)]
    transfer(world, 2, 3)
    assert sorted([*found, *scan]) == keys_in(world)


@pytest.mark.slow
@pytest.mark.parametrize("command", ["FLUSHALL", "SCAN 0", "KEYS *", "DBSIZE", "RANDOMKEY"])
def test_only_older_connections_of_redis_py_are_refused_and_only_once(command: str) -> None:
    world = filled(1, 2)
    older, other = named(world, 1), named(world, 1, "ioredis")
    transfer(world, 2, 3)
    assert older.ask(command) == CHANGED
    for client in (older, other, named(world, 1)):
        assert client.ask(command)[:1] in b"+*:$"


@pytest.mark.slow
def test_between_two_masters_only_the_one_that_has_lost_a_group_refuses() -> None:
    world = filled(1, 2)
    winner, loser = named(world, 1), named(world, 2)
    transfer(world, 2, 1)
    assert (winner.ask("DBSIZE"), loser.ask("DBSIZE")) == (b":12\r\n", CHANGED)


@pytest.mark.slow
def test_a_flush_waits_for_the_end_of_a_transfer() -> None:
    world = filled(1, 1)
    client = named(world, 1)
    world.stalled.add(3)
    world.connect(1).ask(f"SET {keys_of(world, 2, 1)[0]} w")
    begin_transfer(world, 2, 3)
    assert client.ask("FLUSHALL") == b""
    world.stalled.clear()
    world.until(lambda: client.received.endswith(CHANGED))
    assert client.ask("DBSIZE") == b":6\r\n"


@pytest.mark.slow
def test_no_node_leaves_out_a_group_that_has_no_leader() -> None:
    world = filled(1, 2)
    world.isolate(1)
    world.until(lambda: not world.nodes[1].replicas[1].leading)
    client = world.connect(1)
    client.send("DBSIZE")
    world.until(lambda: bool(client.received))
    assert client.received == DOWN


@pytest.mark.slow
def test_a_read_that_loses_its_leader_is_served_by_the_follower() -> None:
    world = filled(1, 1)
    client = world.connect(1)
    with world.acting(1) as node:
        client.client.receive(b"DBSIZE\r\n")
        node.replicas[2].raft.step_down("test")
    world.until(lambda: bool(client.received))
    assert client.received == b":12\r\n"


def test_a_scan_whose_replica_is_gone_ends_with_an_error() -> None:
    world = filled(1, 1)
    client = world.connect(1)
    cursor = client.ask("SCAN 0 COUNT 1").split()[2].decode()
    transfer(world, 2, 3)
    assert world.meta(1, "REPLICAS", "2", "REMOVE", "1").startswith(b"$")
    world.until(lambda: 2 not in world.nodes[1].replicas)
    assert client.ask(f"SCAN {cursor}").startswith(b"-ERR a group of this scan has left the node")


def test_scans_with_the_same_cursor_keep_the_groups_of_all() -> None:
    scans = OpenScans()
    scans.advance(0, 7, frozenset((1, 2)), 0.0)
    scans.advance(0, 7, frozenset((1,)), 1.0)
    for _ in range(2):
        assert scans.groups(7) == {1, 2}
        scans.advance(7, 0, scans.groups(7), 2.0)
    assert not scans.groups(7)


def test_abandoned_scans_are_forgotten(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "OPEN_SCANS", 2)
    scans = OpenScans()
    for cursor in (5, 6, 7):
        scans.advance(0, cursor, frozenset((2,)), 0.0)
    scans.advance(0, 7, frozenset((1,)), SHARED_S + 1)
    assert [scans.groups(cursor) for cursor in (5, 6, 7)] == [set(), {2}, {1}]
