"""Drained machines, and the replicas that groups have lost with them.

An operator *drains* a machine to move all replicas away from it. The table records that the machine
is to have no replicas. A group that finds no other machine for its replica shrinks, and
`Group.wanted_replicas` keeps its former number of replicas. Once there is room again, the group is
*replenished*: it gets new replicas, up to that number.

`MetaStateMachine` applies `drain`, `undrain` and `replenish`. The metaserver's leader
(`node/placement/replenisher.py`) and the supervisor find the due requests with `replenishments`.
"""

from collections.abc import Collection

from eraft.metaserver import membership, replica_placement
from eraft.metaserver.membership import Outcome, next_version
from eraft.metaserver.operations import Replenish, Replicas
from eraft.metaserver.table import ConfigTable


def drain(table: ConfigTable, machine: str) -> Outcome:
    """Record that a machine is to have no replicas. This moves none of them."""
    return _with_drained(table, machine, {*table.drained, machine})


def undrain(table: ConfigTable, machine: str) -> Outcome:
    """Let a machine have replicas again."""
    return _with_drained(table, machine, {*table.drained} - {machine})


def _with_drained(table: ConfigTable, named: str, drained: set[str]) -> Outcome:
    if all(node.machine != named for node in table.nodes.values()):
        return table, f"no node is on machine {named}"
    return next_version(table, drained=tuple(sorted(drained)))


def replenish(table: ConfigTable, request: Replenish) -> Outcome:
    """Add replicas to a group, unless the table has changed so that it no longer lacks them.

    The metaserver's leader and an operator's command may both ask for the same replicas.
    """
    group = table.groups.get(request.gid)
    if group is None:
        return table, f"there is no group {request.gid}"
    has_lacked = len(group.replicas) + len(request.nodes) <= group.wanted_replicas
    if group.changing or not has_lacked or any(map(table.is_drained, request.nodes)):
        # The request is out of date. That is no error, so the reply is that of a success.
        return table, {"version": table.version}
    return membership.change(table, Replicas(request.gid, request.nodes, ()))


def replenishments(table: ConfigTable, sound: Collection[int]) -> list[Replenish]:
    """Return a request for each group that can get replicas back on the `sound` nodes.

    `sound` has the nodes that work. A group has to wait while its members change, or while one of
    its nodes is not sound. A new voter would otherwise raise the group's quorum just when the group
    is weakest.
    """
    # A node without a store id has not registered yet. One without a machine is its own machine.
    machine_of = {
        node_id: node.machine or str(node_id)
        for node_id, node in table.nodes.items()
        if node_id in sound and node.store_id and not table.is_drained(node_id)
    }
    zone_of = {node_id: node.zone for node_id, node in table.nodes.items()}
    groups = {gid: [*group.node_ids] for gid, group in table.groups.items()}
    found = []
    for gid, group in sorted(table.groups.items()):
        if group.wanted_replicas and not group.changing and {*groups[gid]} <= machine_of.keys():
            wanted = group.wanted_replicas
            if added := replica_placement.regrown(groups, gid, wanted, machine_of, zone_of):
                groups[gid] += added
                found.append(Replenish(gid, tuple(added)))
    return found
