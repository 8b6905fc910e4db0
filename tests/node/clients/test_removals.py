"""The leader removes expired keys: a few at a time, and as many as are written."""

from typing import Any

import pytest

from eraft import limits
from eraft.types import BUCKETS
from tests.sim.world import World

ALL = b"\1" * BUCKETS


def write(world: World, first: int, keys: int, ttl_ms: int) -> None:
    client = world.connect(world.leader(1))
    numbers = range(first, first + keys)
    sets = (f"SET key{number} x PX {ttl_ms}" for number in numbers)
    assert client.ask(*sets) == b"+OK\r\n" * keys
    client.hang_up()


def stored(world: World) -> int:
    """Return how many keys the leader has, with those that are due."""
    return int(world.nodes[world.leader(1)].replicas[1].rows.key_index.count(ALL, 0))


@pytest.mark.ci
def test_expired_keys_do_not_pile_up(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "EXPIRE_BATCH", 10)
    monkeypatch.setattr("eraft.node.shards.proposing.EXPIRE_AT_ONCE", 10)
    for tick in range(50):
        write(world, tick * 50, 50, 1)
        world.tick()
    assert stored(world) < 25 * 50  # they may stay for a second, which is 13 ticks


@pytest.mark.slow
def test_entries_remove_few_keys_each(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    removed = []
    replica = world.nodes[world.leader(1)].replicas[1]
    propose = replica.propose

    def noted(payload: bytes, waiters: Any) -> int:
        removed.append(payload.count(b"_EXPIRE"))
        return propose(payload, waiters)

    monkeypatch.setattr(replica, "propose", noted)
    write(world, 0, 3000, 500)
    world.tick(11)
    world.until(lambda: stored(world) == 0, 20)
    assert max(removed) <= 3000 // 8
    assert sum(removed) >= 3000


@pytest.mark.parametrize(("ttl_ms", "waits"), [(1, False), (60_000, True)])
def test_a_write_waits_for_more_behind_other_writes_but_not_behind_removals(
    world: World, ttl_ms: int, waits: bool
) -> None:
    world.conditions.only_slow_path = frozenset(world.ids)  # the last write waits for a turn
    write(world, 0, 10, ttl_ms)
    leader = world.leader(1)
    replica = world.nodes[leader].replicas[1]
    client = world.connect(leader)
    world.stalled.update(world.others(leader))
    if waits:
        client.ask(b"SET a 1\r\n" * 10)
    else:
        world.until(lambda: bool(replica.proposals.pending), 30)
    client.send("SET a 2\r\n")
    assert replica.proposing.lingers() == waits
