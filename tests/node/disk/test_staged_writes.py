"""A node writes a huge overlay over several turns."""

from dataclasses import replace

import pytest

from eraft import limits
from eraft.storage import rows as layout
from tests.sim.opening import opened
from tests.sim.world import World

KEYS = [f"{{k}}{number}" for number in range(40)]


def has_staged_rows(world: World) -> bool:
    generation = world.nodes[1].replicas[1].rows.generation
    return any(world.disks[1].store.scan(*layout.kind_range(generation, layout.STAGED)))


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    """A node that has done the first step of a staged write."""
    world = opened(nodes=1)
    world.tick()
    monkeypatch.setattr(limits, "STAGED_ROWS", len(KEYS))
    monkeypatch.setattr(limits, "SLICE_ROWS", 4)
    assert world.connect(1).ask("MSET " + " old ".join(KEYS) + " old") == b"+OK\r\n"
    with world.acting(1) as node:
        node.writing.tick()
    assert has_staged_rows(world)
    return world


@pytest.mark.slow
def test_turns_finish_it_without_a_tick_and_then_apply_the_next_entry(world: World) -> None:
    rows = world.nodes[1].replicas[1].rows
    client = world.connect(1)
    client.send(f"SET {KEYS[0]} new")
    for _ in range(5):
        world.step()
    assert rows.staging is not None
    assert not client.received
    world.run_for(0)
    assert client.received == b"+OK\r\n"
    assert not has_staged_rows(world)


def test_it_rests_while_the_store_stalls_and_reads_are_served(world: World) -> None:
    world.disks[1].store.stalls = True
    world.tick(3)
    assert not world.nodes[1].has_work
    assert world.connect(1).ask(f"GET {KEYS[-1]}") == b"$3\r\nold\r\n"
    world.disks[1].store.stalls = False
    world.tick()
    assert not has_staged_rows(world)


@pytest.mark.parametrize("steps", [0, 14])
def test_a_node_that_stops_midway_has_all_rows_after_its_start(world: World, steps: int) -> None:
    for _ in range(steps):
        world.nodes[1].replicas[1].rows.write_step()
    world.stop(1)
    world.start(1)
    assert has_staged_rows(world)
    world.until(lambda: world.ready(1))
    assert world.connect(1).ask("MGET " + " ".join(KEYS)).count(b"old") == len(KEYS)
    assert not has_staged_rows(world)


def test_a_start_finds_the_stored_index_after_every_step(world: World) -> None:
    rows = world.nodes[1].replicas[1].rows
    while rows.staging is not None:
        rows.write_step()
        found = world.nodes[1].generations.rows(1, rows.generation)
        assert found.applied()[0] >= rows.stored_index()
        if rows.stored_index() == rows.applied()[0]:
            data = layout.kind_range(rows.generation, layout.DATA)
            assert len(list(found.scan(*data))) == len(KEYS)


def test_the_rows_of_a_replica_that_is_gone_get_no_further_step(world: World) -> None:
    node, store = world.nodes[1], world.disks[1].store
    del node.replicas[1]
    batches = store.batches
    node.turn.advance_jobs()
    assert store.batches == batches
    assert not node.turn.jobs


def test_nothing_is_staged_while_the_cluster_can_go_back_to_protocol_2(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = world.nodes[1]
    monkeypatch.setattr(node, "table", replace(node.table, protocol=2))
    node.replicas[1].tick()
    assert not node.replicas[1].rows.may_stage


def test_a_flush_before_the_commit_mark_does_not_release_the_entry(world: World) -> None:
    with world.acting(1) as node:
        node.flushing.call_flushed(lambda: None)
        assert node.flushing.begin()
        node.flushing.on_finished()
    assert (node.log.groups[1].released or 0) < node.replicas[1].applied


def test_a_write_that_waits_behind_it_for_long_does_not_time_out(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "SLICE_ROWS", 1)
    world.conditions.turn_us = (400_000, 400_000)
    client, sent_us = world.connect(1), world.now_us
    client.send(f"SET {KEYS[0]} new")
    world.until(lambda: bool(client.received))
    assert client.received == b"+OK\r\n"
    assert world.now_us - sent_us > limits.ANSWER_DEADLINE_S * 1e6
