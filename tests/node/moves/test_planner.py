"""The metaserver's leader opens the moves of buckets that operators want."""

from __future__ import annotations

import orjson
import pytest

from eraft import limits
from eraft.metaserver.operations import Move
from tests.sim.opening import opened
from tests.sim.world import World

pytestmark = pytest.mark.slow


def ask(world: World, *words: str) -> dict[str, object]:
    """Return the JSON reply to a META command."""
    reply = world.meta(min(world.nodes), *words)
    assert reply.startswith(b"$"), reply
    found: dict[str, object] = orjson.loads(reply.split(b"\r\n", 1)[1])
    return found


def begun(world: World) -> list[str]:
    """The moves that the history of the table says have begun, without their numbers."""
    versions = ask(world, "LOG")["versions"]
    assert isinstance(versions, list)
    lines = [line for version in versions for line in version["changes"]]
    return [line.split(" of ", 1)[1] for line in lines if line.endswith(" begins")]


def test_wanted_buckets_begin_to_move_also_after_the_leader_is_lost() -> None:
    world = opened(groups=2)
    ask(world, "PAUSE")
    ask(world, "MOVE", "2", "0-99")
    world.tick(5)
    leader = world.leader(0)
    assert begun(world) == []
    assert "moves are paused" in world.nodes[leader].planner.waits
    world.crash(leader)
    world.until(lambda: world.leader(0) not in (0, leader))
    ask(world, "RESUME")
    world.until(lambda: begun(world) == ["buckets 0-99 from group 1 to 2 begins"])
    assert world.nodes[world.leader(0)].planner.waits == ""


def test_a_group_without_a_leader_is_named_and_served_later() -> None:
    world = opened(groups=2)
    assert ask(world, "JOIN", "3", "3")["gid"] == 3
    world.until(lambda: world.ready(3))
    if world.leader(0) == 3:
        with world.acting(3) as node:
            node.leadership.leave()
        world.until(lambda: world.leader(0) not in (0, 3))
    world.crash(3)
    ask(world, "MOVE", "3", "0-9", "16383")
    leader = world.nodes[world.leader(0)]
    world.until(lambda: leader.planner.waits == "no leader is known of group 3")
    assert begun(world) == []
    world.start(3)
    world.until(lambda: "buckets 0-9 from group 1 to 3 begins" in begun(world))


def test_a_move_begins_later_if_too_many_requests_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    world = opened(groups=2)
    with world.acting(1) as node:
        node.meta.request(Move(2, ((0, 99),)), lambda answer: None)
    monkeypatch.setattr(limits, "META_REQUESTS", 0)
    world.tick(5)
    assert world.table.wanted
    monkeypatch.undo()
    world.until(lambda: not world.table.wanted)


def test_no_move_begins_while_a_backup_is_made() -> None:
    world = opened(groups=2)
    ask(world, "HOLD", "2")
    ask(world, "MOVE", "2", "0-99")
    world.tick(5)
    assert begun(world) == []
    assert world.nodes[world.leader(0)].planner.waits == "a backup is being made"
    version = world.table.version
    world.until(lambda: begun(world) == ["buckets 0-99 from group 1 to 2 begins"])
    assert world.table.version >= version
