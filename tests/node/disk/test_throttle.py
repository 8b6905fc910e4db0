"""On a nearly full disk, applying waits for the compaction that frees large values."""

import pytest

from eraft import limits
from eraft.node.disk import throttle
from eraft.shardkv.urgency import Urgency
from eraft.storage.rocks_bounds import WRITE_BUFFER_BYTES
from eraft.storage.rocks_options import BLOB_BYTES
from tests.node.relay.fronts import answer, replies
from tests.sim.conversation import Conversation, encoded
from tests.sim.opening import opened
from tests.sim.world import World

LARGE = bytes(BLOB_BYTES)


@pytest.fixture(params=["cluster", "standalone"])
def world(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> World:
    """One node, for which two large values are enough for a pause."""
    monkeypatch.setattr(throttle, "_BLOB_UNITS", 2 * BLOB_BYTES / WRITE_BUFFER_BYTES)
    world = opened(nodes=1, mode=request.param)
    world.tick(4)
    return world


def measure(world: World, urgency: Urgency, is_compacted: bool = False) -> None:
    """Leave just enough room for an urgency."""
    with world.acting(1) as node:
        node.on_free_disk(node.disk_space.budget.mark_bytes(urgency), 0, is_compacted)
    world.settle()


def store(world: World, *values: bytes) -> Conversation:
    """Write values as Celery notes a job, and let the store have them."""
    client = world.connect(1)
    sets = [encoded(b"SET", b"{q}%d" % number, it) for number, it in enumerate(values)]
    assert answer(world, client, "MULTI", *sets, "EXEC").endswith(b"+OK\r\n")
    world.tick(limits.WRITE_BEHIND_TICKS)
    return client


def test_a_write_waits_for_the_compaction_and_the_garbage_does_not_refuse_it(world: World) -> None:
    measure(world, Urgency.COMMAND)
    client = store(world, LARGE, LARGE)
    measure(world, Urgency.DRAIN)
    assert client.ask("INCR n") == b""
    measure(world, Urgency.COMMAND, is_compacted=True)
    assert client.received.endswith(replies(1))


def test_the_marks_count_again_if_the_compaction_has_freed_nothing(world: World) -> None:
    measure(world, Urgency.COMMAND)
    client = store(world, LARGE, LARGE)
    measure(world, Urgency.DRAIN, is_compacted=True)
    assert answer(world, client, "INCR n").startswith(b"-MISCONF")


@pytest.mark.slow
def test_a_pause_ends_by_itself_and_no_write_times_out_in_it(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "THROTTLE_S", 10.0)
    measure(world, Urgency.COMMAND)
    client = store(world, LARGE, LARGE)
    client.send("INCR n")
    for _ in range(round(limits.THROTTLE_S / limits.TICK_S) + 1):
        world.tick()
        measure(world, Urgency.COMMAND)
    assert client.received.endswith(replies(1))


def test_large_values_add_up_from_one_pause_to_the_next(world: World) -> None:
    for is_paused in (False, True, False, True):
        measure(world, Urgency.COMMAND, is_compacted=True)
        store(world, LARGE)
        assert world.nodes[1].turn.throttled == is_paused


@pytest.mark.parametrize(
    ("urgency", "value_bytes"), [(Urgency.PUSH, BLOB_BYTES), (Urgency.COMMAND, BLOB_BYTES // 2)]
)
def test_nothing_waits_with_room_or_for_small_values(
    world: World, urgency: Urgency, value_bytes: int
) -> None:
    measure(world, urgency)
    client = store(world, *[bytes(value_bytes)] * 10)
    assert client.ask("INCR n") == replies(1)


def test_rows_that_a_stalled_store_refuses_count_once(world: World) -> None:
    measure(world, Urgency.COMMAND)
    world.disks[1].store.stalls = True
    store(world, LARGE)
    world.tick(4)
    assert not world.nodes[1].turn.throttled


def test_paused_nodes_elect_a_leader_that_serves() -> None:
    world = opened()
    for node in world.nodes.values():
        node.turn.throttled = True
    world.crash(world.leader(1))
    world.until(lambda: any(it.replicas[1].serving for it in world.nodes.values()))
    assert world.connect(world.leader(1)).ask("GET k") == replies(None)


def test_a_pause_outlasts_a_compaction_that_has_missed_staged_rows(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "STAGED_BYTES", BLOB_BYTES)
    measure(world, Urgency.PUSH)
    world.connect(1).ask(encoded(b"MSET", b"{q}a", LARGE, b"{q}b", LARGE))
    measure(world, Urgency.COMMAND)
    with world.acting(1) as node:
        node.writing.write(node.replicas[1].rows)
        assert node.replicas[1].rows.staging is not None
    for is_paused in (True, False):
        measure(world, Urgency.COMMAND, is_compacted=True)
        assert node.turn.throttled == is_paused
