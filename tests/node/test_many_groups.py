"""What a node does for each group it does little by little, or only where something changed."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace

import pytest

from eraft.node.replica.group_members import Members
from tests.sim.conditions import Conditions
from tests.sim.opening import opened
from tests.sim.world import World

GROUPS = 7


def with_groups() -> World:
    world = World(nodes=1)
    world.until(lambda: world.ready(0))
    for gid in range(1, GROUPS + 1):
        assert world.meta(1, "JOIN", str(gid), "1").startswith(b"$")
    world.until(lambda: all(replica.serving for replica in world.nodes[1].replicas.values()))
    return world


def test_a_few_replicas_are_ticked_in_a_turn_and_all_in_a_tick(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    world = with_groups()
    ticked: Counter[int] = Counter()
    monkeypatch.setattr("eraft.node.ticking.TICK_REPLICAS", 2)
    for gid, replica in world.nodes[1].replicas.items():
        replica.tick = lambda gid=gid: ticked.update([gid])
    with world.acting(1):
        world.nodes[1].tick()
        assert len(ticked) == 2
    world.settle()
    assert ticked == Counter(range(GROUPS + 1))


def test_a_tick_is_left_out_while_some_replicas_wait_for_the_last_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Otherwise the last ones would never have theirs on a node with too much to do."""
    world = with_groups()
    ticked: Counter[int] = Counter()
    monkeypatch.setattr("eraft.node.ticking.TICK_REPLICAS", 2)
    for gid, replica in world.nodes[1].replicas.items():
        replica.tick = lambda gid=gid: ticked.update([gid])
    with world.acting(1) as node:
        for _ in range(GROUPS + 1):
            node.ticking.tick()
    assert ticked == dict.fromkeys(range(GROUPS + 1), 2)


def test_a_config_table_is_followed_where_it_has_changed(monkeypatch: pytest.MonkeyPatch) -> None:
    world = with_groups()
    followed: list[int] = []
    follow = Members.follow

    def watched(members: Members, issued: object) -> None:
        followed.append(members._raft.config.gid)
        follow(members, issued)  # type: ignore[arg-type]

    monkeypatch.setattr(Members, "follow", watched)
    assert world.meta(1, "JOIN", str(GROUPS + 1), "1").startswith(b"$")
    world.until(lambda: GROUPS + 1 in world.nodes[1].replicas)
    assert followed == [GROUPS + 1]


def test_a_replica_that_is_to_leave_learns_where_those_that_replace_it_live() -> None:
    """It may be needed for a quorum, and hear first of a new member from that one."""
    world = with_groups()
    node = world.nodes[1]
    group = node.table.groups[1]
    joined = replace(group.replicas[0], replica_id=1000, node_id=2, store_id="b")
    groups = {**node.table.groups, 1: replace(group, replicas=(joined,), leaving=group.replicas)}
    with world.acting(1):
        node.placement.follow(replace(node.table, groups=groups))
    assert node.replicas[1].members.node_of(1000) == 2


def test_the_entries_in_memory_of_all_groups_share_one_limit() -> None:
    limit_bytes = 16 * 1024
    world = opened(GROUPS, nodes=1, conditions=Conditions(tail_bytes=limit_bytes))
    client = world.connect(1)
    for number in range(400):
        client.send(b"SET key%d %b\r\n" % (number, b"x" * 300))
        world.settle()
    assert client.received == b"+OK\r\n" * 400
    replicas = world.nodes[1].replicas.values()
    world.until(lambda: sum(it.entries.size_bytes for it in replicas) <= limit_bytes)
    assert sum(it.entries.size_bytes for it in replicas) > limit_bytes // 4
