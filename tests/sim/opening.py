"""Open clusters, whose groups own all buckets: opened by commands, or copied from an open one."""

from __future__ import annotations

from dataclasses import replace
from functools import cache

from eraft import databases
from eraft._impl import hashing
from tests.sim.clients import Histories
from tests.sim.conditions import Conditions
from tests.sim.disk import Disk
from tests.sim.world import World

ALL = 1000
"""More replicas than there are nodes: one on every node."""
OPENED_AGO_MS = 60_000
"""How long ago, by the wall clocks, the disks were made that `reopened` copies."""


def homes_of(gid: int, nodes: int, replicas: int, members: int) -> list[int]:
    """Return the nodes of a group: neighbours that begin at another node for each group.

    If only the first `members` nodes have the metaserver, each group has its own nodes after them.
    """
    if members:
        first = members + replicas * (gid - 1) + 1
        return list(range(first, first + replicas))
    return sorted((gid - 1 + place) % nodes + 1 for place in range(min(replicas, nodes)))


def opened(
    groups: int = 1,
    nodes: int = 3,
    seed: int = 1,
    conditions: Conditions | None = None,
    ago_ms: int = 0,
    replicas: int = ALL,
    members: int = 0,
    mode: str = "cluster",
) -> World:
    """Return a cluster whose groups 1..n own all buckets, with the nodes that `homes_of` says."""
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
        homes = homes_of(gid, nodes, replicas, members)
        assert world.meta(1, "JOIN", str(gid), *map(str, homes)).startswith(b"$")
    if mode != "cluster":
        assert world.meta(1, "MODE", mode).startswith(b"$")
    assert world.meta(1, "OPEN").startswith(b"$")
    world.until(lambda: all(world.ready(gid) for gid in range(1, groups + 1)))
    world.until(lambda: all(_owned(world, gid) for gid in range(1, groups + 1)))
    return world


def _owned(world: World, gid: int) -> bool:
    homes = world.table.groups[gid].node_ids
    return all(
        world.nodes[home].replicas[gid].state_machine.ownership.served_runs for home in homes
    )


@cache
def disks_of_opened(
    groups: int, nodes: int, replicas: int, members: int, mode: str = "cluster"
) -> dict[int, Disk]:
    """Return the disks of a cluster that was opened and stopped.

    Their segments are small, so that segments of the size that a test wants begin soon.
    """
    conditions = Conditions(segment_bytes=8 * 1024)
    world = opened(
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
) -> World:
    """Do the same as `opened` in less time: copy the disks, and tell replicas to stand at once."""
    disks = {
        node_id: disk.copy(conditions)
        for node_id, disk in disks_of_opened(groups, nodes, replicas, members, mode).items()
    }
    world = World(nodes, seed, members, replace(conditions, dial_us=(0, 0)), disks)
    world.standalone = mode == databases.STANDALONE
    world.run_for(0)
    for gid in range(groups + 1):
        homes = [node_id for node_id in world.ids if gid in world.nodes[node_id].replicas]
        node_id = world.rng.choice(homes)
        with world.acting(node_id) as node:
            node.replicas[gid].raft.campaign()
            node.turn.touch(node.replicas[gid])
    world.until(lambda: all(world.ready(gid) for gid in range(groups + 1)))
    return world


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
