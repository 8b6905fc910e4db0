"""Buckets that are no neighbours, moved in one request: what each costs however many there are."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Any, NamedTuple

import pytest

import eraft
from eraft import limits
from eraft.metaserver.operations import Move
from tests.sim.conditions import Conditions
from tests.sim.opening import opened
from tests.sim.world import World

pytestmark = pytest.mark.ci


SOURCE = eraft.__path__[0]
FEW, MANY = 16, 80


class Cost(NamedTuple):
    """What one bucket has cost in a move of several."""

    versions: float
    entries: float
    sent_bytes: float
    lines: float
    """The lines that all nodes together have executed, a line in a loop each time."""


@contextmanager
def counted_lines() -> Iterator[list[int]]:
    count, before = [0], sys.gettrace()

    def enter(frame: FrameType, event: str, argument: Any) -> Any:
        return line if frame.f_code.co_filename.startswith(SOURCE) else None

    def line(frame: FrameType, event: str, argument: Any) -> Any:
        count[0] += 1
        return line

    sys.settrace(enter)
    try:
        yield count
    finally:
        sys.settrace(before)


def cluster() -> World:
    return opened(2, conditions=Conditions(network_us=(100, 200), disk_us=(200, 400)))


def entries(world: World) -> int:
    return sum(replica.applied for replica in world.nodes[1].replicas.values())


def move(world: World, buckets: int) -> None:
    """Ask for a move of every second bucket from the first one on."""
    with world.acting(1) as node:
        ranges = tuple((bucket, bucket) for bucket in range(0, 2 * buckets, 2))
        node.meta.request(Move(2, ranges), lambda answer: None)


def moving(world: World) -> bool:
    """Whether moves are open, or a replica still has something of them to apply."""
    replicas = [node.replicas[gid] for node in world.nodes.values() for gid in (1, 2)]
    table = world.table
    return bool(table.wanted or table.moves) or any(
        it.state_machine.ownership.moving or it.applied < it.raft.last_index for it in replicas
    )


def cost_of(buckets: int) -> Cost:
    world = cluster()
    version, applied, sent_bytes = world.table.version, entries(world), world.network.sent_bytes
    with counted_lines() as lines:
        move(world, buckets)
        while world.table.bucket_count(2) != 8192 + buckets or moving(world):
            world.run_for(1_000)
    return Cost(
        (world.table.version - version) / buckets,
        (entries(world) - applied) / buckets,
        (world.network.sent_bytes - sent_bytes) / buckets,
        lines[0] / buckets,
    )


@pytest.mark.system
def test_a_bucket_costs_the_same_however_many_move() -> None:
    few, many = cost_of(FEW), cost_of(MANY)
    assert many.versions <= few.versions, "one that opens a move, and one that ends it"
    assert many.entries <= few.entries
    assert many.sent_bytes <= 1.2 * few.sent_bytes
    assert many.lines <= 1.2 * few.lines, (few, many)


def test_many_short_moves_are_open_at_the_same_time() -> None:
    world = cluster()
    move(world, 2 * limits.GROUP_MOVES)
    maximum = 0
    while world.table.bucket_count(2) != 8192 + 2 * limits.GROUP_MOVES:
        world.run_for(100)
        maximum = max(maximum, len(world.table.moves))
    assert maximum == limits.GROUP_MOVES
