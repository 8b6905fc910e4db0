"""The setting `skip_commands` when operators make mistakes, and on the days after its use."""

import re
from collections.abc import Iterator

import pytest

from eraft import IMPL, limits
from eraft.errors import ConfigError
from eraft.node.replica import skipped_commands
from eraft.shardkv.command_table.specs import ALL_COMMANDS
from eraft.storage.replica_rows import MemoryStore, ReplicaRows
from tests.sim import planted_exceptions as planted
from tests.sim.conditions import Conditions
from tests.sim.internal_errors import answered
from tests.sim.world import World

POISON = b"INCR {k}n\r\nINCRBYFLOAT {k}f 1\r\nINCR {k}n\r\n"
"""The second command raises. The others have compiled handlers."""


@pytest.fixture
def world() -> Iterator[World]:
    conditions = Conditions(segment_bytes=8 * 1024, retention_bytes=1024, tail_bytes=1024)
    with answered(), planted.after_change(ALL_COMMANDS[b"INCRBYFLOAT"]):
        yield planted.cluster(conditions=conditions)


def poison(world: World, commands: bytes = POISON) -> int:
    """Stop the group, and return the index of the entry."""
    client = world.connect(world.leader(1))
    index = world.nodes[client.node_id].replicas[1].entries.last_index + 1
    world.later(0, client.node_id, client.send, commands)
    planted.run_until_stuck(world)
    return index


def ask(world: World, command: str | bytes) -> bytes:
    world.until(lambda: world.ready(1))
    return world.connect(world.leader(1)).ask(command)


def assert_recovered(world: World, count: int = 2) -> None:
    planted.assert_equal_replicas(world)
    assert ask(world, "INCRBY {k}n 0") == b":%d\r\n" % count
    assert ask(world, "EXISTS {k}torn") == b":0\r\n"


@pytest.mark.parametrize("text", ["1:2", "0:5:1", "1:5:0", "1:5:-1", "1:5:1 2:5:1", "1:٥:1"])
def test_a_malformed_position_is_refused(text: str) -> None:
    with pytest.raises(ConfigError, match="is not GROUP:INDEX:NUMBER"):
        skipped_commands.parse(text)


@pytest.mark.slow
@pytest.mark.parametrize("number", [1, 4])
def test_a_wrong_number_can_be_corrected(world: World, number: int) -> None:
    index = poison(world)
    planted.restart(world, f"1:{index}:{number}")
    planted.run_until_stuck(world)
    planted.restart(world, f"1:{index}:2")
    assert_recovered(world)


@pytest.mark.slow
def test_a_position_in_another_group_drops_no_write_of_this_one(
    world: World, caplog: pytest.LogCaptureFixture
) -> None:
    index = poison(world)
    planted.restart(world, f"1:{index}:2,2:{index}:1")
    assert_recovered(world)
    ignored = re.findall(r"(\S+) is ignored: this node has no replica of group", caplog.text)
    assert ignored == [f"2:{index}:1"] * len(world.nodes)


@pytest.mark.slow
def test_the_next_command_that_raises_is_named_too(
    world: World, caplog: pytest.LogCaptureFixture
) -> None:
    index = poison(world, b"MULTI\r\n%bEXEC\r\n%b" % (POISON, POISON))
    planted.restart(world, f"1:{index}:1")
    planted.run_until_stuck(world)
    first, *_, second = re.findall(r"DIR (\d+:\d+:\d+)", caplog.text)
    assert first == f"1:{index}:3"
    planted.restart(world, f"1:{index}:1,{second}")
    assert_recovered(world)


@pytest.mark.slow
def test_a_forgotten_setting_drops_no_later_write(
    world: World, caplog: pytest.LogCaptureFixture
) -> None:
    index = poison(world)
    setting = f"1:{index}:2"
    planted.restart(world, setting)
    for _ in range(20):
        ask(world, "INCR {k}n")
    assert_recovered(world, 22)
    planted.restart(world, setting)
    assert_recovered(world, 22)
    assert f"1:{index}:2 is ignored: the replica is past this entry" in caplog.text


@pytest.mark.slow
def test_with_an_index_beyond_the_log_no_write_is_acknowledged(world: World) -> None:
    """After a crash the entry would be in the log, and be skipped."""
    index = poison(world)
    planted.restart(world, f"1:{index}:2,1:{index + 50}:1")
    world.until(lambda: any(1 in node.quarantines for node in world.nodes.values()))
    for node_id, node in world.nodes.items():
        if 1 in node.quarantines:
            assert f"skip_commands has 1:{index + 50}:1" in node.quarantines[1].quarantined
        assert not world.connect(node_id).ask("INCR {k}n").startswith(b":")
    planted.restart(world, f"1:{index}:2")
    assert_recovered(world)


@pytest.mark.slow
def test_a_node_without_the_setting_is_suspended_until_it_has_it(world: World) -> None:
    position = f"1:{poison(world)}:2"
    planted.restart(world, position, 1, 2)
    world.until(lambda: world.ready(1))
    planted.restart(world, "", 3)
    world.until(lambda: 1 in world.nodes[3].quarantines)
    planted.restart(world, position, 3)
    assert_recovered(world)


def test_a_node_that_lacks_the_entry_skips_it_from_its_next_start(world: World) -> None:
    away = world.others(world.leader(1))[0]
    world.stop(away)
    position = f"1:{poison(world)}:2"
    planted.restart(world, position)
    world.until(lambda: 1 in world.nodes[away].quarantines)
    planted.restart(world, position, away)
    assert_recovered(world)


@pytest.mark.ci
def test_a_node_that_gets_a_snapshot_needs_no_setting(world: World) -> None:
    away = world.others(world.leader(1))[0]
    generation = world.nodes[away].replicas[1].rows.generation
    world.stop(away)
    planted.restart(world, f"1:{poison(world)}:2", *world.others(away))
    for _ in range(100):
        ask(world, "SET {k}large " + "x" * 1000)
        world.tick(2)
    planted.restart(world, "", away)
    assert_recovered(world)
    assert world.nodes[away].replicas[1].rows.generation != generation


def test_another_entry_at_the_same_index_is_executed(world: World) -> None:
    cut_off = world.leader(1)
    index = world.nodes[cut_off].replicas[1].entries.last_index + 2
    world.isolate(cut_off)
    for _ in range(2):
        world.connect(cut_off).send("INCR {k}n")
        world.tick()
    assert world.nodes[cut_off].replicas[1].entries.last_index == index
    world.stop(cut_off)
    assert ask(world, "INCRBY {k}n 7") == b":7\r\n"
    assert world.nodes[world.leader(1)].replicas[1].entries.last_index == index
    world.heal()
    planted.restart(world, f"1:{index}:1", cut_off)
    assert_recovered(world, 7)


@pytest.mark.skipif(IMPL == "python", reason="it is about compiled handlers")
def test_the_entry_is_named_if_a_compiled_handler_raises_within_a_run(
    world: World, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    leader, get = world.leader(1), ReplicaRows.get
    away = world.others(leader)[0]
    ask(world, "SET {k}unreadable 1")
    planted.assert_equal_replicas(world)
    world.stop(away)
    for command in ("SET a 1", "SET b 1", "INCR {k}unreadable", "SET c 1"):
        ask(world, command)
    index = world.nodes[leader].replicas[1].applied - 1

    def failing(rows: ReplicaRows, key: bytes) -> bytes | None:
        if key.endswith(b"unreadable"):
            raise RuntimeError
        return get(rows, key)

    monkeypatch.setattr(ReplicaRows, "get", failing)
    monkeypatch.setattr(MemoryStore, "cached", {})
    world.checks.diverged.add(away)
    world.start(away)
    world.until(lambda: 1 in world.nodes[away].quarantines)
    assert f"group 1 is stuck at entry {index}." in caplog.text


@pytest.mark.slow
def test_an_entry_of_several_turns_is_logged(
    world: World, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    ask(world, "SADD {k}members " + " ".join(map(str, range(100))))
    monkeypatch.setattr(limits, "APPLY_WORK_BYTES", 10 * limits.ELEMENT_WORK_BYTES)
    with caplog.at_level("INFO"):
        assert ask(world, "SUNIONSTORE {k}copy {k}members") == b":100\r\n"
    assert re.search(r"group 1: entry \d+ is taking long to apply", caplog.text)
