"""Replica placement: a group's replicas on different machines and zones, equal counts per node.

These pure functions choose the nodes for replicas, and change nothing in a cluster. The supervisor
and `eraft cluster` call them to lay out a new cluster, to balance it and to drain a machine.
`drains.py` uses `regrown`. The functions share these arguments:

* `groups` has the node ids of each group's replicas, by gid.
* `machine_of` has the machine of each node that may get replicas.
* `all_machines` also has the machines of the other nodes, because a node that is down may share its
  machine with a node that is up.
* `zone_of` has the zone of each node that has one. Any other machine is a zone of its own.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import chain
from types import MappingProxyType
from typing import NamedTuple, TypeVar

from eraft.types import METASERVER_GID

Node = TypeVar("Node", int, str)
Names = Mapping[int, str]
"""The machine or the zone of nodes, by node id."""

REPLICAS = 3
"""How many replicas a group has, if there are as many machines."""
_METASERVERS = (1, 1, 3, 3, 5)
"""The number of metaserver replicas on 1, 2, ... machines."""
_NO_NAMES: Names = MappingProxyType({})


def wanted_replicas(gid: int, machines: int) -> int:
    """Return how many replicas a group has on so many machines, each on another one."""
    if gid == METASERVER_GID:
        return _METASERVERS[min(machines, len(_METASERVERS)) - 1]
    return min(REPLICAS, machines)


class Change(NamedTuple):
    """A change of a group: a new replica on node `add`, one less on node `remove`, or both."""

    gid: int
    add: int | None
    remove: int | None = None


class _Topology(NamedTuple):
    """The failure domains of nodes."""

    machine_of: Names
    zone_of: Names
    all_machines: Names = _NO_NAMES

    def machine(self, node: int) -> str | int:
        """Return the machine of a node. A node without a known one is its own machine."""
        return self.machine_of.get(node) or self.all_machines.get(node) or node

    def zone(self, node: int) -> tuple[str, str | int]:
        """Return a key for the zone of a node. A machine without a zone is its own zone."""
        zone = self.zone_of.get(node, "")
        return zone, "" if zone else self.machine(node)

    def neighbours(self, node: int, nodes: Iterable[int]) -> tuple[int, int]:
        """Return how many of the other nodes share a node's machine, and how many its zone."""
        others = [it for it in nodes if it != node]
        return (
            [*map(self.machine, others)].count(self.machine(node)),
            [*map(self.zone, others)].count(self.zone(node)),
        )

    def wanted(self, gid: int) -> int:
        """Return the number of replicas that a group should have on these machines.

        With three or more zones, at most two machines of each zone count. So the metaserver does
        not get five replicas if three of them would have to share a zone.
        """
        zones = Counter({self.machine(it): self.zone(it) for it in self.machine_of}.values())
        spread = sum(min(machines, 2) for machines in zones.values())
        # A zone also counts if none of its nodes may get replicas now.
        has_three = len({*zones, *(self.zone(it) for it, name in self.zone_of.items() if name)}) > 2
        return wanted_replicas(gid, spread if has_three else zones.total())

    def survives_a_zone(self, nodes: Sequence[int]) -> bool:
        """Return whether replicas on these nodes keep their majority if any one zone is lost."""
        return 2 * max(Counter(map(self.zone, nodes)).values()) < len(nodes)

    def free(self, nodes: Sequence[int]) -> list[int]:
        """Return the nodes on the machines that have none of these nodes."""
        used = {*map(self.machine, nodes)}
        return [it for it in self.machine_of if self.machine(it) not in used]

    def further(self, nodes: Sequence[int], load: Mapping[int, int]) -> int | None:
        """Return the best node for one more replica, None if all machines have one."""
        free = self.free(nodes)
        return min(free, key=lambda it: (self.neighbours(it, nodes), load[it], it), default=None)


def in_turn(nodes: Sequence[Node], groups: int, replicas: int) -> dict[int, list[Node]]:
    """Place the groups round-robin. Each begins one node after the start of the previous group."""
    return {
        gid: [nodes[(gid - 1 + offset) % len(nodes)] for offset in range(replicas)]
        for gid in range(1, groups + 1)
    }


def first_metaserver(machine_of: Names, zone_of: Names) -> list[int]:
    """Return the nodes of the metaserver of a new cluster."""
    return new_group({}, machine_of, _Topology(machine_of, zone_of).wanted(METASERVER_GID), zone_of)


def first_groups(
    machines: Mapping[str, Sequence[int]], zone_of: Names = _NO_NAMES, *, per_node: bool = True
) -> dict[int, list[int]]:
    """Return the nodes of each data group of a new cluster.

    There is one group for each node, or without `per_node` one for each machine.
    """
    machine_of = {node: machine for machine, nodes in machines.items() for node in nodes}
    # Take the first node of every machine, then the second, and so on. Successive nodes, which
    # `in_turn` puts into one group, are then mostly on different machines.
    nodes = sorted(
        machine_of, key=lambda node: (machines[machine_of[node]].index(node), machine_of[node])
    )
    groups = in_turn(nodes, len(nodes if per_node else machines), min(REPLICAS, len(machines)))
    even_out(groups, machine_of, zone_of)
    return groups


def new_group(
    groups: Mapping[int, Sequence[int]],
    machine_of: Names,
    replicas: int = REPLICAS,
    zone_of: Names = _NO_NAMES,
) -> list[int]:
    """Return the nodes for one more group: far from each other, and with the fewest replicas."""
    topology = _Topology(machine_of, zone_of)
    load = Counter(chain(*groups.values()))
    found: list[int] = []
    while len(found) < replicas and (node := topology.further(found, load)) is not None:
        found.append(node)
    return found


def next_changes(
    groups: dict[int, list[int]],
    machine_of: Names,
    zone_of: Names = _NO_NAMES,
    all_machines: Names = _NO_NAMES,
) -> list[Change]:
    """Return changes that bring each machine nearer to its share, at most one for each group.

    First all groups get as many replicas as they can have, then replicas move, and finally the
    metaserver loses a `surplus` one. Like `even_out`, this may change `groups` in place.
    """
    found: dict[int, Change] = {}
    for change in (
        additions(groups, machine_of, zone_of, all_machines)
        or even_out(groups, machine_of, zone_of, all_machines)
        or surplus(groups, machine_of, zone_of)
    ):
        if change.gid in found:
            break
        found[change.gid] = change
    return [*found.values()]


def additions(
    groups: Mapping[int, Sequence[int]],
    machine_of: Names,
    zone_of: Names = _NO_NAMES,
    all_machines: Names = _NO_NAMES,
) -> list[Change]:
    """Return a further replica for each group that has too few for the machines."""
    topology = _Topology(machine_of, zone_of, all_machines)
    load = Counter(chain(*groups.values()))
    found = []
    for gid, nodes in sorted(groups.items()):
        node = topology.further(nodes, load)
        if node is not None and len(nodes) < topology.wanted(gid):
            load[node] += 1
            found.append(Change(gid, node))
    return found


def regrown(
    groups: Mapping[int, Sequence[int]], gid: int, wanted: int, machine_of: Names, zone_of: Names
) -> list[int]:
    """Return the nodes for the replicas that bring a group nearer to a `wanted` number.

    A group that survives the loss of any zone gets only as many as keep it that way.
    """
    topology = _Topology(machine_of, zone_of)
    load = Counter(chain(*groups.values()))
    nodes = [*groups[gid]]
    while len(nodes) < wanted and (node := topology.further(nodes, load)) is not None:
        nodes.append(node)
    while topology.survives_a_zone(groups[gid]) and not topology.survives_a_zone(nodes):
        nodes.pop()
    return nodes[len(groups[gid]) :]


def surplus(groups: Mapping[int, Sequence[int]], machine_of: Names, zone_of: Names) -> list[Change]:
    """Return the removal of one metaserver replica, if it has too many to survive a zone's loss."""
    topology = _Topology(machine_of, zone_of)
    nodes = groups.get(METASERVER_GID, ())
    zones = Counter(map(topology.zone, nodes))
    # Remove nothing if there are too few zones to survive the loss of one, if the metaserver
    # survives that already, or if one of its nodes is not available.
    if len(zones) < 3 or 2 * max(zones.values()) < len(nodes) or {*nodes} - {*topology.machine_of}:
        return []
    if len(nodes) <= topology.wanted(METASERVER_GID):
        return []
    return [Change(METASERVER_GID, None, max(nodes, key=lambda it: (zones[topology.zone(it)], it)))]


def successor(
    groups: Mapping[int, Sequence[int]],
    gid: int,
    leaving: int,
    machine_of: Names,
    spared: Collection[str] = (),
    zone_of: Names = _NO_NAMES,
    all_machines: Names = _NO_NAMES,
) -> int | None:
    """Return the node to which a replica moves from `leaving`, None if there is none.

    Two replicas never share a machine: they could be a majority, and so a write would be
    acknowledged with a single copy. The `spared` machines get replicas only if the others are too
    few to keep a group's replicas apart.
    """
    topology = _Topology(machine_of, zone_of, all_machines)
    load = Counter(chain(*groups.values()))
    staying = [node for node in groups[gid] if node != leaving]
    return min(
        (node for node in topology.free(staying) if node != leaving),
        key=lambda it: (topology.neighbours(it, staying), machine_of[it] in spared, load[it], it),
        default=None,
    )


def even_out(
    groups: dict[int, list[int]],
    machine_of: Names,
    zone_of: Names = _NO_NAMES,
    all_machines: Names = _NO_NAMES,
) -> list[Change]:
    """Spread the replicas over machines, zones and nodes; return the fewest moves.

    The moves are also carried out in `groups`, which is changed in place.
    """
    found = []
    while (move := _best_move(groups, _Topology(machine_of, zone_of, all_machines))) is not None:
        gid, remove, add = move
        groups[gid] = [add if node == remove else node for node in groups[gid]]
        found.append(Change(gid, add, remove))
    return found


def _best_move(groups: Mapping[int, Sequence[int]], topology: _Topology) -> tuple[int, ...] | None:
    """Return the group, the old node and the new node of the move that helps most."""
    load = Counter(chain(*groups.values()))
    candidates = []
    for gid, nodes in groups.items():
        for leaving in nodes:
            staying = [node for node in nodes if node != leaving]
            before = topology.neighbours(leaving, staying)
            for node in topology.machine_of.keys() - nodes:
                # A move evens out the load only if the old node has at least two replicas more.
                # Otherwise it can help only a replica that shares its machine or its zone.
                gain = load[leaving] - load[node]
                if gain <= 1 and not any(before):
                    continue
                after = topology.neighbours(node, staying)
                on_same_machine, _ = after
                is_better = after < before or (after == before and gain > 1)
                if not on_same_machine and is_better:
                    # Moves that spread a group come before those that only even out the load.
                    candidates.append((after == before, -gain, gid, leaving, node))
    if not candidates:
        return None
    _, _, gid, leaving, node = min(candidates)
    return gid, leaving, node
