"""Copies of a group's keys, as backups are made of them."""

from __future__ import annotations

import pytest

from eraft import limits
from eraft._impl import hashing
from eraft.errors import StoreStalled
from eraft.node.admin.copy_command import Copy, Copying
from eraft.node.shards.shard_replica import ShardReplica
from eraft.shardkv.write_ranks import Rank
from tests.sim.opening import opened
from tests.sim.world import World


def commands(world: World) -> bytes:
    """Return the commands in a copy of group 1."""
    shard = world.nodes[world.leader(1)].replicas[1]
    assert isinstance(shard, ShardReplica)
    copy = Copy(shard)
    found = b""
    while True:
        try:
            reading = copy.read()
            while True:
                next(reading)
        except StopIteration as end:
            if isinstance(end.value, int):
                return found
            found += end.value


def test_a_copy_has_only_keys_that_exist_and_are_served() -> None:
    world = opened()
    leader = world.leader(1)
    shard = world.nodes[leader].replicas[1]
    client = world.connect(leader)
    client.send("SET stays 1", "SET expires 1 PX 60000", "SET elsewhere 1")
    world.until(lambda: client.received.count(b"+OK") == 3)
    assert commands(world).count(b"SET") == 3
    shard.state_machine.clock_ms += 60_001
    shard.state_machine.ownership.served[hashing.bucket_of(b"elsewhere")] = 0
    assert commands(world) == b"*3\r\n$3\r\nSET\r\n$5\r\nstays\r\n$1\r\n1\r\n"


def test_no_copy_begins_within_an_entry_whose_rows_will_be_staged(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    world = opened(nodes=1)
    world.tick()
    rows = world.nodes[1].replicas[1].rows
    monkeypatch.setattr(limits, "APPLY_WORK_BYTES", 10 * limits.ELEMENT_WORK_BYTES)
    world.connect(1).send("SET a 1", "SADD k " + " ".join(map(str, range(1024))))
    while not rows.partial:
        world.step()
    monkeypatch.setattr(limits, "STAGED_ROWS", 1)
    assert rows.needs_steps
    with pytest.raises(StoreStalled, match="partly applied"):
        commands(world)


def test_a_copy_has_the_rows_that_a_stalled_store_lacks() -> None:
    world = opened(nodes=1)
    world.disks[1].store.stalls = True
    client = world.connect(1)
    client.send("SET a 1")
    world.until(lambda: client.received == b"+OK\r\n")
    assert commands(world) == b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("first", "then", "survives"),
    [
        (Rank.PUSH, Rank.COMMAND, True),
        (Rank.PUSH, Rank.TRANSACTION, False),
        (Rank.EXCHANGE, Rank.EXCHANGE, True),
        (Rank.EXCHANGE, Rank.DRAIN, False),
    ],
)
def test_a_copy_ends_with_an_error_before_it_takes_the_room_of_workers(
    first: Rank, then: Rank, survives: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("eraft.node.admin.copy_command.COPY_SLICE_ROWS", 1)
    world = opened(nodes=1)
    world.connect(1).ask("RPUSH q a b c d e f")
    node, found = world.nodes[1], []
    copying, budget = Copying(node, bool), node.disk_space.budget
    with world.acting(1):
        node.on_free_disk(budget.mark_bytes(first) + budget.unit_bytes)
        copying.begin(1, found.append)
    world.settle()
    with world.acting(1):
        copying.read_next(found.append)
        node.turn.advance_jobs()  # the read is under way
        node.on_free_disk(budget.mark_bytes(then))
    world.settle()
    assert found[1].startswith(b"*" if survives else b"TRYAGAIN")


def test_a_closed_copy_leaves_no_pin() -> None:
    world = opened(nodes=1)
    with world.acting(1) as node:
        copying = Copying(node, bool)
        copying.begin(1, lambda _: None)
    world.settle()
    assert node.pins._floors
    copying.close()
    assert not node.pins._floors
