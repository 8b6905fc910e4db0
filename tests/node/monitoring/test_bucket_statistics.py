"""How large the buckets are, and how many commands they get: figures for `meta rebalance`."""

from __future__ import annotations

from typing import Any

import orjson
import pytest

from eraft import limits
from eraft._impl import hashing
from eraft.node.admin.admin_client import AdminClient
from eraft.node.shards.bucket_loads import PERIOD_S, Loads
from eraft.types import BUCKETS
from tests.sim.opening import opened
from tests.sim.world import World

RUN = BUCKETS // limits.LOAD_RANGES


def status(world: World, node_id: int, what: str) -> dict[str, Any]:
    """Return the reply of a node's admin port to STATUS with a word."""
    admin = AdminClient(world.nodes[node_id], lambda: None, lambda why, at_once: None)
    with world.acting(node_id):
        admin.receive(f"STATUS {what}\r\n".encode())
    world.until(lambda: bool(admin.replies.output))
    reply = admin.replies.take()
    assert reply.startswith(b"$"), reply
    found: dict[str, Any] = orjson.loads(reply.split(b"\r\n", 1)[1])
    return found


def range_of(key: str) -> int:
    return hashing.bucket_of(key.encode()) // RUN


def do(world: World, *commands: str) -> None:
    for command in commands:
        conversation = world.connect(world.leader(1))
        conversation.send(command)
        world.until(lambda conversation=conversation: bool(conversation.received))
        assert not conversation.received.startswith(b"-")
        conversation.hang_up()


def test_bytes_are_summed_where_the_keys_are() -> None:
    world = opened()
    do(world, f"SET a {'x' * 1000}", f"SET b {'x' * 3000}", "SET c 1 EX 1000")
    leader = world.leader(1)
    found = status(world, leader, "BYTES")
    assert found["gids"] == [1]
    stats = found["figures"]
    assert len(stats) == limits.LOAD_RANGES
    assert {n for n, figure in enumerate(stats) if figure} == {
        range_of("a"),
        range_of("b"),
        range_of("c"),
    }
    assert 1000 < stats[range_of("a")] < 1100
    assert 3000 < stats[range_of("b")] < 3100
    follower = next(node_id for node_id in world.ids if node_id != leader)
    assert status(world, follower, "BYTES") == {
        "gids": [],
        "figures": [0] * limits.LOAD_RANGES,
        "measured_s": 0.0,
    }


@pytest.mark.slow
def test_load_counts_reads_and_writes_where_the_keys_are() -> None:
    world = opened()
    do(world, "SET a 1", "SET a 2", "GET a", "INCR b", "STRLEN b", "TTL b")
    found = status(world, world.leader(1), "LOAD")
    stats = found["figures"]
    assert found["measured_s"] > 0
    assert {n for n, figure in enumerate(stats) if figure} == {range_of("a"), range_of("b")}
    assert stats[range_of("a")] == pytest.approx(stats[range_of("b")], abs=1)


def test_load_is_that_of_the_last_periods() -> None:
    loads = Loads(100.0)
    loads.add(0, 60, 110.0)
    assert loads.per_hour(160.0)[0] == 3600
    loads.add(BUCKETS - 1, 60, 100.0 + PERIOD_S)
    assert (
        loads.per_hour(100.0 + 2 * PERIOD_S)[0] == loads.per_hour(100.0 + 2 * PERIOD_S)[-1] == 1800
    )
    loads.add(BUCKETS - 1, 60, 100.0 + 2 * PERIOD_S)
    assert loads.per_hour(100.0 + 2 * PERIOD_S)[0] == 0
    assert loads.measured_s(100.0 + 3 * PERIOD_S) == 2 * PERIOD_S


def test_an_entry_without_keys_is_not_counted() -> None:
    loads = Loads(0.0)
    for command in (b"*1\r\n$5\r\n_TICK\r\n", b"*2\r\n$7\r\n_EXPIRE\r\n$1\r\na\r\n", b""):
        loads.on_entry(bytes(8) + command, 1, 1.0)
    loads.on_reads([], 1.0)
    assert not any(loads.per_hour(1.0))
