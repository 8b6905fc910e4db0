"""Open clusters, whose groups own all buckets: opened by commands, or copied from an open one."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import cache
from typing import Any
from unittest.mock import patch

from eraft import databases, limits
from eraft._impl import hashing
from eraft.types import PROTOCOL
from tests.sim import world as simulated
from tests.sim.clients import Histories
from tests.sim.conditions import Conditions
from tests.sim.disk import Disk
from tests.sim.world import World

ALL = 1000
"""More replicas than there are nodes: one on every node."""
OPENED_AGO_MS = 60_000
"""How long ago, by the wall clocks, the disks were made that are copied."""
_LIMITS = dict(vars(limits))
"""The limits before any test has patched them."""


def node_ids_of(gid: int, nodes: int, replicas: int, members: int) -> list[int]:
    """Return the nodes of a group: neighbours that begin at another node for each group.

    If only the first `members` nodes have the metaserver, each group has its own nodes after them.
    """
    if members:
        first = members + replicas * (gid - 1) + 1
        return list(range(first, first + replicas))
    return sorted((gid - 1 + index) % nodes + 1 for index in range(min(replicas, nodes)))


def bootstrapped(
    groups: int = 1,
    nodes: int = 3,
    seed: int = 1,
    conditions: Conditions | None = None,
    ago_ms: int = 0,
    replicas: int = ALL,
    members: int = 0,
    mode: str = "cluster",
) -> World:
    """Return a cluster that is opened by commands, from empty disks.

    Its groups 1..n own all buckets, and have the nodes that `node_ids_of` says.
    """
    world = World(nodes, seed, members, conditions=conditions)
    world.standalone = mode == databases.STANDALONE
    world.wall_offset_ms = dict.fromkeys(world.ids, -ago_ms)
    world.until(lambda: world.ready(0))
    world.until(lambda: all(len(node.table.nodes) == nodes for node in world.nodes.values()))
    world.until(
        lambda: all(
            address.client for node in world.nodes.values() for address in node.table.nodes.values()
        )
    )
    for gid in range(1, groups + 1):
        node_ids = node_ids_of(gid, nodes, replicas, members)
        assert world.meta(1, "JOIN", str(gid), *map(str, node_ids)).startswith(b"$")
    if mode != "cluster":
        assert world.meta(1, "MODE", mode).startswith(b"$")
    assert world.meta(1, "OPEN").startswith(b"$")
    world.until(lambda: all(world.ready(gid) for gid in range(1, groups + 1)))
    world.until(lambda: all(_owned(world, gid) for gid in range(1, groups + 1)))
    return world


def _owned(world: World, gid: int) -> bool:
    node_ids = world.table.groups[gid].node_ids
    return all(
        world.nodes[node_id].replicas[gid].state_machine.ownership.served_runs
        for node_id in node_ids
    )


@cache
def disks_of_opened(
    groups: int,
    nodes: int,
    replicas: int,
    members: int,
    mode: str = "cluster",
    protocol: int = PROTOCOL,
) -> dict[int, Disk]:
    """Return the disks of a cluster that nodes of this protocol have opened, and stopped.

    Their segments are small, so that segments of the size that a test wants begin soon.
    """
    conditions = Conditions(segment_bytes=8 * 1024)
    with patch.object(simulated, "PROTOCOL", protocol):
        world = bootstrapped(
            groups,
            nodes,
            conditions=conditions,
            ago_ms=OPENED_AGO_MS,
            replicas=replicas,
            members=members,
            mode=mode,
        )
    world.tick(40)
    for node_id in world.ids:
        world.stop(node_id)
    return world.disks


def reopened(
    groups: int,
    nodes: int,
    seed: int,
    conditions: Conditions,
    replicas: int = ALL,
    members: int = 0,
    mode: str = "cluster",
    protocol: int = PROTOCOL,
) -> World:
    """Return a copy of an open cluster under these conditions, as soon as it has random leaders.

    Its nodes are the newest, even if it still uses an older `protocol`.
    """
    originals = disks_of_opened(groups, nodes, replicas, members, mode, protocol)
    disks = {node_id: disk.copy(conditions) for node_id, disk in originals.items()}
    world = World(nodes, seed, members, replace(conditions, dial_us=(0, 0)), disks)
    world.standalone = mode == databases.STANDALONE
    _elect(world, groups, lambda _, node_ids: world.rng.choice(node_ids))
    return world


def _elect(world: World, groups: int, choose: Callable[[int, list[int]], int]) -> None:
    """Tell one replica of each group to stand at once. `choose` gets the group and its nodes."""
    world.run_for(0)
    for gid in range(groups + 1):
        node_ids = [node_id for node_id in world.ids if gid in world.nodes[node_id].replicas]
        with world.acting(choose(gid, node_ids)) as node:
            node.replicas[gid].raft.campaign()
            node.turn.touch(node.replicas[gid])
    world.until(lambda: all(world.ready(gid) for gid in range(groups + 1)))


def opened(
    groups: int = 1,
    nodes: int = 3,
    seed: int = 1,
    conditions: Conditions | None = None,
    replicas: int = ALL,
    members: int = 0,
    mode: str = "cluster",
) -> World:
    """Return the cluster of `bootstrapped` with its leaders, and with all entries applied.

    It is a copy of a stopped one, so the leaders are in their second term. Another seed, other
    conditions, an older protocol or patched limits could make other disks, and get no copy.
    """
    is_patched = simulated.PROTOCOL != PROTOCOL or vars(limits) != _LIMITS
    if seed != 1 or conditions is not None or is_patched:
        return bootstrapped(groups, nodes, seed, conditions, 0, replicas, members, mode)
    disks, leaders = _original(groups, nodes, replicas=replicas, members=members, mode=mode)
    usual = Conditions()
    world = World(nodes, seed, members, usual, {at: it.copy(usual) for at, it in disks.items()})
    world.standalone = mode == databases.STANDALONE
    _elect(world, groups, lambda gid, _: leaders[gid])
    world.until(lambda: _all_applied(world))
    return world


@cache
def _original(groups: int, nodes: int, **shape: Any) -> tuple[dict[int, Disk], list[int]]:
    """Return the disks that `opened` copies, and the leader of each group."""
    leader_of = bootstrapped(groups, nodes, **shape).leader
    # With the seed of the copy, its nodes would repeat the request ids that are on the disks.
    world = bootstrapped(groups, nodes, seed=2, ago_ms=OPENED_AGO_MS, **shape)
    for node_id in world.ids:
        world.stop(node_id)
    return world.disks, [leader_of(gid) for gid in range(groups + 1)]


def _all_applied(world: World) -> bool:
    rafts = (it.raft for node in world.nodes.values() for it in node.replicas.values())
    return all(raft.applied == raft.log.last_index for raft in rafts)


def histories_of(
    world: World, groups: int, counts: tuple[int, int, int, int] = (4, 2, 1, 0)
) -> Histories:
    """Choose keys in each group: so many texts, numbers, pairs of one bucket, and others."""
    owners = world.table.owners()
    texts, numbers, pairs, others = [], [], [], []
    names = (b"text%d", b"number%d", b"{pair%d}", b"any%d")
    kinds = tuple(zip(names, counts, (texts, numbers, pairs, others), strict=True))
    for gid in range(1, groups + 1):
        for name, count, found in kinds:
            keys = (name % number for number in range(10_000))
            own = (key for key in keys if owners[hashing.bucket_of(key)] == gid)
            found += [next(own) for _ in range(count)]
    return Histories(world, texts, numbers, pairs, others)
