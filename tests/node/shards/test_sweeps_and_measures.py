"""The leader has garbage swept as fast as it comes, and roots measured that had a large element."""

import pytest

from eraft import limits
from eraft._impl import row_codec as codec
from eraft.shardkv.types.measuring import MEASURE_AFTER_WRITES
from eraft.shardkv.types.value_types import extent_of
from eraft.storage import rows as layout
from tests.shardkv.types.trees import make_tiny
from tests.sim.conversation import encoded
from tests.sim.opening import opened
from tests.sim.world import World

pytestmark = pytest.mark.slow


LARGE = b"x" * 200_000
KEYS = 30
"""That are made in each tick."""
PAGES = 3
"""Of each."""


def count_pages(world: World) -> int:
    rows = world.nodes[1].replicas[1].rows
    return len(list(rows.scan(*layout.kind_range(rows.generation, layout.PAGE))))


@pytest.mark.ci
@pytest.mark.parametrize("removal", ["DEL {key}", "SET {key} v PX 1", "PEXPIRE {key} 1"])
def test_the_garbage_of_small_collections_does_not_pile_up(
    monkeypatch: pytest.MonkeyPatch, removal: str
) -> None:
    make_tiny(monkeypatch)
    monkeypatch.setattr(limits, "SWEPT_ROWS", 8)
    monkeypatch.setattr(limits, "EXPIRE_BATCH", 2)
    world = opened(nodes=1, mode="standalone")
    client, counts = world.connect(1), []
    for tick in range(60):
        for key in (f"{{tag}}{tick}.{number}" for number in range(KEYS)):
            client.send(f"RPUSH {key} " + "element " * 25, removal.format(key=key))
        world.tick()
        counts.append(count_pages(world))
    assert max(counts) < 25 * PAGES * KEYS  # expired keys may stay for a second, or 20 ticks
    world.until(lambda: count_pages(world) == 1)  # the counter of the bucket


def largest_bytes(world: World, key: bytes) -> set[int]:
    rows = [node.replicas[1].rows for node in world.nodes.values()]
    heads = [it.head(codec.data_key(it.data_prefix, world.stored(key))) for it in rows]
    return {extent_of(head).size_bytes for head in heads}


@pytest.mark.parametrize("mode", ["cluster", "standalone"])
def test_a_queue_is_expensive_only_while_it_has_a_large_job(mode: str) -> None:
    world = opened(mode=mode)
    leader = world.leader(1)
    client, shard = world.connect(leader), world.nodes[leader].replicas[1]
    client.ask("RPUSH q " + "job " * 2000, encoded(b"LPUSH", b"q", LARGE))
    world.tick(3 * MEASURE_AFTER_WRITES)
    assert largest_bytes(world, b"q") == {len(LARGE)}
    client.ask("LPOP q")
    index = shard.applied
    assert client.ask(*["LPOP q"] * 1000) == b"$3\r\njob\r\n" * 1000
    assert shard.applied - index < 3 * MEASURE_AFTER_WRITES
    world.until(lambda: largest_bytes(world, b"q") == {limits.ITEM_BYTES})


def test_an_idle_key_is_measured_too_and_does_not_change_for_watch() -> None:
    world = opened()
    client = world.connect(world.leader(1))
    client.ask(encoded(b"HSET", b"h", b"large", LARGE, b"long", LARGE[:700]), "EXPIRE h 1000")
    client.ask("HDEL h large", "WATCH h")
    world.until(lambda: largest_bytes(world, b"h") == {700})
    assert client.ask("MULTI", "HLEN h", "PERSIST h", "EXEC").endswith(b"*2\r\n:1\r\n:1\r\n")
