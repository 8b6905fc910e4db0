"""The leader logs the protocol, and a budget from its setting and the disks of the members."""

from dataclasses import replace
from functools import partial

import pytest

from eraft import limits
from eraft.shardkv.types.budget import EXCEEDED
from eraft.shardkv.types.measuring import MEASURE_AFTER_WRITES
from eraft.types import PROTOCOL
from tests.sim import world as simulated
from tests.sim.conversation import Conversation, encoded
from tests.sim.opening import opened
from tests.sim.world import World

pytestmark = pytest.mark.slow


def logged(world: World) -> set[tuple[int, int]]:
    rows = [node.replicas[1].rows for node in world.nodes.values()]
    return {(it.protocol, it.budget_bytes) for it in rows}


def test_all_replicas_go_by_the_setting_of_the_leader() -> None:
    world = opened()
    assert logged(world) == {(PROTOCOL, limits.GATHERED_BYTES)}  # before the first write
    leader = world.leader(1)
    node = world.nodes[leader]
    node.options = replace(node.options, command_memory_bytes=1000)
    world.until(lambda: logged(world) == {(PROTOCOL, 1000)})
    index = node.replicas[1].applied
    world.tick(3)
    assert node.replicas[1].applied == index
    world.connect(leader).ask("RPUSH l " + "1 " * 10)
    assert world.connect(leader).ask("SORT l STORE l") == b"-%b\r\n" % EXCEEDED
    world.stop(leader)
    world.until(lambda: logged(world) == {(PROTOCOL, limits.GATHERED_BYTES)})
    assert world.connect(world.leader(1)).ask("SORT l STORE l") == b":10\r\n"


@pytest.mark.parametrize(("spare_mib", "budget_mib"), [(800, 256), (700, 128), (1, 16)])
def test_the_smallest_disk_caps_the_budget_while_its_node_is_there(
    spare_mib: int, budget_mib: int
) -> None:
    world = opened()
    follower = world.others(world.leader(1))[0]
    large_bytes = 1 << 40
    mark_bytes = large_bytes - world.nodes[follower].disk_space.spare_bytes(large_bytes)
    with world.acting(follower) as node:
        node.on_free_disk(mark_bytes + spare_mib * limits.MIB)
    world.until(lambda: logged(world) == {(PROTOCOL, budget_mib * limits.MIB)})
    world.stop(follower)
    world.until(lambda: logged(world) == {(PROTOCOL, limits.GATHERED_BYTES)})


def test_nothing_new_is_logged_until_the_upgrade_is_finished(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with monkeypatch.context() as older:
        older.setattr(simulated, "PROTOCOL", 3)
        world = opened()
    for node_id in world.ids:
        world.stop(node_id)
        world.start(node_id)
        world.until(lambda: world.ready(0) and world.ready(1))
    shard, client = world.nodes[world.leader(1)].replicas[1], world.connect(world.leader(1))
    client.ask("RPUSH l " + "x" * 20_000 + " " + "y" * 1000, "LPOP l")
    world.tick(2 * MEASURE_AFTER_WRITES)
    assert (logged(world), len(shard.rows.large)) == ({(3, limits.GATHERED_BYTES)}, 1)
    world.until(lambda: world.meta(1, "UPGRADE", "4").startswith(b"$"))
    world.until(lambda: logged(world) == {(4, limits.GATHERED_BYTES)} and not shard.rows.large)


def with_short_disks() -> tuple[World, Conversation]:
    world = opened()
    client = world.connect(world.leader(1))
    client.ask(encoded(b"SET", b"{k}", bytes(4 * limits.MIB)))
    for node_id in world.ids:
        with world.acting(node_id) as node:
            node.disk_space.spare_bytes = lambda free_bytes: 0
            node.on_free_disk(1 << 40)
    world.until(lambda: logged(world) == {(PROTOCOL, limits.MIN_BUDGET_BYTES)})
    return world, client


@pytest.mark.ci
def test_copies_of_strings_in_a_script_or_transaction_count() -> None:
    _, client = with_short_disks()
    copy = b"for i = 1, ARGV[1] do redis.call('copy', KEYS[1], KEYS[1] .. i) end"
    script = partial(encoded, b"EVAL", copy, b"1", b"{k}")
    assert EXCEEDED in client.ask(script(b"5"))
    assert EXCEEDED in client.ask("MULTI", *(f"COPY {{k}} {{k}}{it}" for it in range(5)), "EXEC")
    assert client.ask("DBSIZE", script(b"4"), "DBSIZE") == b":1\r\n$-1\r\n:5\r\n"
    value = bytes(12 * limits.MIB)  # bytes that the log has are no copies
    sets = (encoded(b"SET", key, value) for key in (b"{k}a", b"{k}b"))
    assert client.ask("MULTI", *sets, "EXEC").endswith(b"*2\r\n+OK\r\n+OK\r\n")


@pytest.mark.ci
def test_a_short_disk_does_not_limit_reads() -> None:
    _, client = with_short_disks()
    client.ask(*(encoded(b"RPUSH", b"l", bytes([it]) * limits.MIB) for it in range(17)))
    assert client.ask("SORT l ALPHA STORE l") == b"-%b\r\n" % EXCEEDED
    assert client.ask("SORT_RO l ALPHA").startswith(b"*17\r\n")
