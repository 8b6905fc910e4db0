"""Replica placement: a group's replicas on different machines, and equal counts per node."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from itertools import chain
from typing import NamedTuple, TypeVar

from eraft.types import METASERVER_GID

Node = TypeVar("Node", int, str)

REPLICAS = 3
"""How many replicas a group has, if there are as many machines."""
_METASERVERS = (1, 1, 3, 3, 5)
"""The number of metaserver replicas on 1, 2, ... machines."""


def wanted_replicas(gid: int, machines: int) -> int:
    """Return how many replicas a group has on so many machines, each on another one."""
    if gid == METASERVER_GID:
        return _METASERVERS[min(machines, len(_METASERVERS)) - 1]
    return min(REPLICAS, machines)


class Change(NamedTuple):
    """A replica that is to move from one node to another, or a further one."""

    gid: int
    add: int
    remove: int | None = None


def in_turn(nodes: Sequence[Node], groups: int, replicas: int) -> dict[int, list[Node]]:
    """Place groups 1 to n on successive nodes; each group begins one node after the last one."""
    return {
        gid: [nodes[(gid - 1 + offset) % len(nodes)] for offset in range(replicas)]
        for gid in range(1, groups + 1)
    }


def first_groups(
    machines: Mapping[str, Sequence[int]], *, per_node: bool = True
) -> dict[int, list[int]]:
    """Return the nodes of as many groups as there are nodes, or else as there are machines."""
    machine_of = {node: machine for machine, nodes in machines.items() for node in nodes}
    nodes = sorted(
        machine_of, key=lambda node: (machines[machine_of[node]].index(node), machine_of[node])
    )
    groups = in_turn(nodes, len(nodes if per_node else machines), min(REPLICAS, len(machines)))
    even_out(groups, machine_of)
    return groups


def new_group(
    groups: Mapping[int, Sequence[int]], machine_of: Mapping[int, str], replicas: int = REPLICAS
) -> list[int]:
    """Return the nodes for one more group: those with the fewest replicas, on other machines."""
    load = Counter(chain(*groups.values()))
    found: list[int] = []
    while len(found) < min(replicas, len({*machine_of.values()})):
        used = {machine_of[node] for node in found}
        free = [node for node in machine_of if machine_of[node] not in used]
        found.append(min(free, key=lambda node: (load[node], node)))
    return found


def next_changes(groups: dict[int, list[int]], machine_of: Mapping[int, str]) -> list[Change]:
    """Return changes that bring each machine nearer to its share, at most one for each group.

    First all groups get as many replicas as they can have, then replicas move.
    """
    found: dict[int, Change] = {}
    for change in additions(groups, machine_of) or even_out(groups, machine_of):
        if change.gid in found:
            break
        found[change.gid] = change
    return [*found.values()]


def additions(groups: Mapping[int, Sequence[int]], machine_of: Mapping[int, str]) -> list[Change]:
    """Return a further replica for each group that has too few for the machines."""
    load = Counter(chain(*groups.values()))
    found = []
    for gid, nodes in sorted(groups.items()):
        used = {machine_of.get(node) for node in nodes}
        free = [node for node in machine_of if machine_of[node] not in used]
        if free and len(nodes) < wanted_replicas(gid, len({*machine_of.values()})):
            node = min(free, key=lambda it: (load[it], it))
            load[node] += 1
            found.append(Change(gid, node))
    return found


def successor(
    groups: Mapping[int, Sequence[int]],
    gid: int,
    leaving: int,
    machine_of: Mapping[int, str],
    spared: Collection[str] = (),
) -> int | None:
    """Return the node to which a replica moves from `leaving`, None if there is none.

    `machine_of` has the machine of each node that may get replicas. The `spared` machines get
    replicas only if the others are too few to keep a group's replicas apart. Two replicas share a
    machine only as a last resort.
    """
    load = Counter(chain(*groups.values()))
    used = {machine_of.get(node) for node in groups[gid] if node != leaving}
    free = [node for node in machine_of if node not in groups[gid]]
    return min(
        free,
        key=lambda it: (machine_of[it] in used, machine_of[it] in spared, load[it], it),
        default=None,
    )


def even_out(groups: dict[int, list[int]], machine_of: Mapping[int, str]) -> list[Change]:
    """Spread the replicas in `groups` evenly, over all machines first; return the fewest moves."""
    found = []
    while (change := _best_move(groups, machine_of)) is not None:
        gid, add, remove = change
        groups[gid] = [add if node == remove else node for node in groups[gid]]
        found.append(change)
    return found


def _best_move(groups: Mapping[int, Sequence[int]], machine_of: Mapping[int, str]) -> Change | None:
    load = Counter(chain(*groups.values()))
    candidates = []
    for gid, nodes in groups.items():
        machines = Counter(machine_of.get(node, "") for node in nodes)
        for leaving in nodes:
            machine = machine_of.get(leaving, "")
            shared = machines[machine] > 1
            for node in machine_of.keys() - nodes:
                gain = load[leaving] - load[node]
                apart = machine_of[node] not in machines or (
                    machine_of[node] == machine and not shared
                )
                if apart and (shared or gain > 1):
                    candidates.append((not shared, -gain, gid, leaving, node))
    if not candidates:
        return None
    *_, gid, remove, add = min(candidates)
    return Change(gid, add, remove)
