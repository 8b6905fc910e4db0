"""Copies of a group's keys, as backups are made of them."""

from __future__ import annotations

import pytest

from eraft import limits
from eraft._impl import hashing
from eraft.node.admin.copy_command import Copying
from eraft.shardkv.types import row_commands
from eraft.shardkv.urgency import Urgency
from tests.sim.opening import opened
from tests.sim.replica_rows import rows_of
from tests.sim.world import World


def commands(world: World) -> bytes:
    """Return the commands in a copy of group 1."""
    leader, found = world.leader(1), []
    copying = Copying(world.nodes[leader], bool)
    with world.acting(leader):
        copying.begin(1, found.append)
    world.until(lambda: bool(found))
    while type(found[-1]) is not int:
        with world.acting(leader):
            copying.read_next(found.append)
        world.settle()
    return b"".join(found[1:-1])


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
    shard = world.nodes[1].replicas[1]
    assert "partly applied" in Copying(world.nodes[1], bool)._take(shard, False, None)["error"]


@pytest.mark.parametrize(
    ("fill", "pop", "wanted"),
    [
        ("RPUSH {q} a b", "BLPOP {q} 0", [b"{q} list 0 LAST a b"]),
        ("RPUSH {q} a", "BRPOP {q} 0", [b"{q} list 0 LAST a"]),
        ("ZADD {q} 1 a", "BZPOPMIN {q} 0", [b"{q} zset 0 LAST 1.0 a"]),
        ("RPUSH {q} a b", "BLMOVE {q} {q}taken LEFT LEFT 0", [b"{q} list 0 LAST a b"]),
    ],
)
def test_a_copy_has_the_jobs_that_are_in_tickets(fill: str, pop: str, wanted: list[bytes]) -> None:
    world = opened(nodes=1)
    world.connect(1).ask(fill)
    assert b"$1\r\na\r\n" in world.connect(1).ask(pop)
    rows = rows_of(world.nodes[1].replicas[1])
    assert [b" ".join(it[1:]) for it in row_commands.split(commands(world))] == wanted
    assert rows_of(world.nodes[1].replicas[1]) == rows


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
        (Urgency.PUSH, Urgency.COMMAND, True),
        (Urgency.PUSH, Urgency.TRANSACTION, False),
        (Urgency.EXCHANGE, Urgency.EXCHANGE, True),
        (Urgency.EXCHANGE, Urgency.DRAIN, False),
    ],
)
def test_a_copy_ends_with_an_error_before_it_takes_the_room_of_workers(
    first: Urgency, then: Urgency, survives: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("eraft.shardkv.key_copy.COPY_SLICE_ROWS", 1)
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
