"""Write-behind of the replicas' rows to the store."""

from __future__ import annotations

import random

import pytest

from eraft import limits
from eraft.node.node import Node
from tests.sim.world import World

GROUPS = 21
"""With the metaserver."""


def with_groups(rows: int = 1) -> World:
    """Return a node whose replicas have so many rows each that are not in the store."""
    world = World(nodes=1)
    world.until(lambda: world.ready(0))
    for gid in range(1, GROUPS):
        assert world.meta(1, "JOIN", str(gid), "1").startswith(b"$")
    node = world.nodes[1]
    node.writing.write_all()
    for replica in node.replicas.values():
        for number in range(rows):
            replica.rows.set_meta(b"%d" % number, b"x")
    assert waiting(node) == GROUPS
    return world


def waiting(node: Node) -> int:
    return sum(bool(replica.rows.pending) for replica in node.replicas.values())


def test_replicas_take_turns(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "WRITE_BEHIND_TICKS", 10)
    node = with_groups().nodes[1]
    for _ in range(limits.WRITE_BEHIND_TICKS):
        before = waiting(node)
        node.writing.tick()
        assert before - waiting(node) <= 3
    assert not waiting(node)


def test_a_store_that_has_stalled_gets_the_rest_in_portions(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    world = with_groups(rows=30)
    node, store = world.nodes[1], world.disks[1].store
    monkeypatch.setattr(limits, "WRITE_TICK_ROWS", 100)
    store.stalls = True
    for _ in range(limits.WRITE_BEHIND_TICKS):
        node.writing.tick()
    assert waiting(node) == GROUPS
    store.stalls = False
    for left in (17, 13, 9, 5, 1, 0):
        node.writing.tick()
        assert waiting(node) == left


def test_rows_of_a_replica_that_is_gone_stay_where_they_are() -> None:
    node = with_groups().nodes[1]
    gone = node.replicas.pop(1)
    assert node.writing.write_some({1: gone}) == []
    assert gone.rows.pending


def test_a_flush_releases_what_was_applied_when_the_rows_were_written(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    node = with_groups().nodes[1]
    released: list[tuple[int, int, int]] = []
    monkeypatch.setattr(limits, "WRITE_TICK_ROWS", 1)
    monkeypatch.setattr(node.log, "release", released.extend)
    expected = [(it.gid, it.rows.generation, it.applied) for it in node.replicas.values()]
    node.flushing.call_flushed(lambda: None)
    node.turn.woken = False
    assert not node.flushing.begin()
    assert node.has_work
    first = next(iter(node.replicas.values()))
    first.rows.set_meta(b"0", b"y")
    first.applying.applied += 4
    assert any(node.flushing.begin() for _ in range(GROUPS))
    node.flushing.on_finished()
    assert released == expected


def test_rows_that_are_replaced_again_and_again_wait_on(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "WRITE_MEANWHILE_ROWS", 10)
    node = with_groups(rows=20).nodes[1]
    hot, cold = list(node.replicas.values())[:2]
    for _ in range(3):
        for number in range(20):
            hot.rows.set_meta(b"%d" % number, b"y")
    node.writing.write_meanwhile()
    assert hot.rows.pending
    assert not cold.rows.pending


@pytest.mark.parametrize(("keys", "written"), [(10_000, False), (100_000, True)])
def test_a_tick_writes_a_small_batch_unless_the_overlay_has_room_for_all_keys(
    monkeypatch: pytest.MonkeyPatch, keys: int, written: bool
) -> None:
    node = with_groups().nodes[1]
    monkeypatch.setattr(limits, "WRITE_BEHIND_TICKS", 10**6)
    rows, rng = node.replicas[1].rows, random.Random(1)
    while rows.pending < limits.WRITE_TICK_ROWS - 1:
        rows.set_meta(b"%d" % rng.randrange(keys), b"y")
    node.writing.tick()
    assert rows.pending
    rows.set_meta(b"last", b"y")
    node.writing.tick()
    assert (not rows.pending) == written
