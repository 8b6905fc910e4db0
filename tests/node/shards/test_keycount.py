"""The number of keys that INFO shows, and the index that knows them."""

import re

import pytest

from eraft import limits
from eraft.types import BUCKETS
from tests.node.clients.steering import lead
from tests.sim.opening import opened
from tests.sim.world import World

pytestmark = pytest.mark.slow


KEYS = re.compile(rb"db0:keys=(\d+),expires=0,avg_ttl=0")


def shown(world: World, node_id: int) -> int:
    client = world.connect(node_id)
    client.send("INFO keyspace")
    world.settle()
    client.hang_up()
    found = KEYS.search(client.received)
    return int(found[1]) if found else 0


def write(world: World, keys: int) -> None:
    """SET each key three times."""
    client = world.connect(world.leader(1))
    for _ in range(3):
        client.send("".join(f"SET key{number} x\r\n" for number in range(keys)).encode())
        world.tick()
    assert client.received == b"+OK\r\n" * 3 * keys


def test_keys_count_at_once_where_they_are_led() -> None:
    world = opened()
    leader = world.leader(1)
    assert shown(world, leader) == 0
    write(world, 5000)
    assert shown(world, leader) == 5000
    assert shown(world, leader % 3 + 1) == 0
    lead(world, 1, leader % 3 + 1)
    assert shown(world, world.leader(1)) == 5000


def test_each_replica_learns_its_keys_again_after_a_start(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "KEYS_LOADED", 10)
    world = opened()
    write(world, 1000)
    for node_id in (1, 2, 3):
        world.nodes[node_id].writing.write_all()
        world.stop(node_id)
        world.start(node_id)
        index = world.nodes[node_id].replicas[1].rows.key_index
        assert index.cursor is not None
        world.settle()
        assert index.cursor is None
        assert index.count(b"\1" * BUCKETS, 0) == 1000
