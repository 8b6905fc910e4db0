"""Commands on all keys miss none while leaders move."""

from collections.abc import Callable
from typing import Any

import pytest

from eraft import limits
from eraft.node.routing.open_scans import Coverage, OpenScans
from tests.node.clients.steering import begin_transfer, keys_of, transfer
from tests.sim.conversation import Conversation
from tests.sim.opening import opened
from tests.sim.stock_client import cluster_client
from tests.sim.world import World

CHANGED = b"-CLUSTERDOWN The masters have changed, read the slots again\r\n"
DOWN = b"-CLUSTERDOWN The cluster is down\r\n"
NO_MASTER = b"-CLUSTERDOWN This node is not a master, read the slots again\r\n"
LOST = b"-REFUSED keys of this scan have left the node, scan again from cursor 0\r\n"
READS = ["SCAN 0", "KEYS *", "DBSIZE", "RANDOMKEY"]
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
    return all(world.connect(world.leader(gid)).ask("DBSIZE") == b":0\r\n" for gid in (1, 2))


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
@pytest.mark.parametrize("command", ["FLUSHALL", *READS])
def test_only_older_connections_are_refused_and_only_once(command: str) -> None:
    world = filled(1, 2)
    older, other = named(world, 1), named(world, 1, "ioredis")
    transfer(world, 2, 3)
    assert older.ask(command) == other.ask(command) == CHANGED
    for client in (older, other, named(world, 1)):
        assert client.ask(command)[:1] in b"+*:$"


@pytest.mark.parametrize("command", READS)
def test_a_node_that_leads_nothing_refuses_to_report_no_keys(command: str) -> None:
    assert filled(1, 1).connect(2).ask(command) == NO_MASTER


@pytest.mark.slow
@pytest.mark.parametrize("command", ["SCAN", "KEYS", "DBSIZE"])
def test_redis_py_gets_a_whole_result_if_it_connects_only_after_the_change(
    monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    world = filled(1, 2)
    client = cluster_client(world, monkeypatch)
    client.disconnect_connection_pools()
    transfer(world, 2, 3)
    assert WHOLE[command](world, client)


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
    assert client.ask(f"SCAN {cursor}") == LOST


def move(world: World, gid: int, buckets: str) -> None:
    assert world.meta(1, "MOVE", str(gid), buckets).startswith(b"$")
    first = int(buckets.partition("-")[0])
    world.until(lambda: all(it.table.owner(first) == gid for it in world.nodes.values()))
    world.until(lambda: not any(it.table.moves for it in world.nodes.values()))


@pytest.mark.slow
def test_a_scan_fails_if_a_bucket_that_it_has_still_to_read_moves_to_another_node() -> None:
    world = filled(1, 2)
    client = world.connect(1)
    cursor = int(client.ask("SCAN 0 COUNT 1").split()[2])
    bucket = cursor >> 32
    move(world, 2, f"0-{bucket - 1}")
    cursor = int(client.ask(f"SCAN {cursor} COUNT 1").split()[2])
    move(world, 2, str(cursor >> 32))
    assert client.ask(f"SCAN {cursor}") == LOST
    assert client.ask("SCAN 0") == CHANGED


@pytest.mark.slow
def test_a_new_scan_shares_nothing_with_one_that_has_failed() -> None:
    world = filled(1, 2)
    old = int(world.connect(1).ask("SCAN 0 COUNT 1").split()[2])
    move(world, 2, "8191")
    client = world.connect(1)
    new = int(client.ask("SCAN 0 COUNT 1").split()[2])
    assert client.ask(f"SCAN {old}") == LOST
    assert client.ask(f"SCAN {new}").startswith(b"*2\r\n$1\r\n0\r\n*5\r\n")


@pytest.mark.slow
def test_a_scan_goes_on_if_a_bucket_moves_between_the_groups_of_its_node() -> None:
    world = filled(1, 1)
    client = world.connect(1)
    cursor = client.ask("SCAN 0 COUNT 1").split()[2].decode()
    move(world, 2, "0-8191")
    assert client.ask(f"SCAN {cursor} COUNT 99").startswith(b"*2\r\n$1\r\n0\r\n*11\r\n")


@pytest.mark.slow
def test_a_scan_that_a_restart_has_forgotten_misses_no_group() -> None:
    world = filled(1, 1)
    cursor = world.connect(1).ask("SCAN 0 COUNT 1").split()[2].decode()
    world.crash(1)
    world.until(lambda: world.ready(1) and world.ready(2))
    world.start(1)
    world.tick(20)
    client = world.connect(1)
    client.send(f"SCAN {cursor} COUNT 99")
    world.until(lambda: bool(client.received))
    assert client.received.startswith(b"*2\r\n$1\r\n0\r\n*11\r\n")


def covering(*gids: int) -> Coverage:
    return Coverage(frozenset(gids), sum(1 << gid for gid in gids))


def test_scans_with_the_same_cursor_keep_the_coverage_of_all() -> None:
    scans = OpenScans()
    scans.advance(0, 7, covering(1, 2))
    scans.advance(0, 7, covering(1))
    assert scans.coverage(7) == covering(1, 2)
    scans.advance(7, 0, covering(1, 2))
    assert scans.coverage(7) is None


def test_abandoned_scans_are_forgotten(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "OPEN_SCANS", 2)
    scans = OpenScans()
    for cursor in (5, 6, 7):
        scans.advance(0, cursor, covering(cursor))
    assert [scans.coverage(cursor) for cursor in (5, 6, 7)] == [None, covering(6), covering(7)]
