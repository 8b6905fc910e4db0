"""Membership changes in the config table, and the removal of nodes.

The table holds only the *wanted* members of a group. A change takes three steps:

1. `change` lists the new replicas as `joining`, and the old ones as `leaving`.
2. The group's leader changes the Raft configuration, and reports that to the metaserver.
3. `settle` records the report. Only then does the table forget the old replicas.

`MetaStateMachine` calls these functions. `Outcome` and `next_version` also serve the other modules
that change the table.
"""

from dataclasses import replace
from typing import Any, TypeAlias

from eraft import limits
from eraft.metaserver.operations import Forget, Replicas, Settle
from eraft.metaserver.parts import Group, Nodes
from eraft.metaserver.replica_placement import REPLICAS
from eraft.metaserver.table import ConfigTable
from eraft.types import METASERVER_GID, ReplicaAddress

Reply: TypeAlias = dict[str, Any] | str
"""A JSON object, or the text of an error, in which case nothing was changed."""

Outcome: TypeAlias = tuple[ConfigTable, Reply]
"""The table after a request, the same object if it changes nothing, and the reply."""


def next_version(table: ConfigTable, note: str = "", **fields: Any) -> Outcome:
    """Return the next version with these fields, or the same table if it has them already."""
    changed = replace(table, **fields)
    changed = table if changed == table else replace(changed, version=table.version + 1)
    return changed, {"version": changed.version, **({"note": note} if note else {})}


def change(table: ConfigTable, wanted: Replicas) -> Outcome:
    """Give a group other replicas. While it is changing, no further voter can leave."""
    gid = wanted.gid
    group = table.groups.get(gid)
    if group is None:
        return table, f"there is no group {gid}"
    reason = _rejection_reason(table, group, wanted)
    if reason:
        return table, f"group {gid}: {reason}"
    new = tuple(
        ReplicaAddress(replica_id, node_id, table.nodes[node_id].store_id)
        for replica_id, node_id in enumerate(wanted.add, start=table.next_replica_id)
    )
    new_ids = tuple(replica.replica_id for replica in new)
    dropped = tuple(replica for replica in group.replicas if replica.node_id in wanted.remove)
    kept = tuple(replica for replica in group.replicas if replica not in dropped)
    dropped_ids = {replica.replica_id for replica in dropped}
    joining = tuple(replica_id for replica_id in group.joining if replica_id not in dropped_ids)
    group = replace(
        group,
        replicas=kept + new,
        joining=joining + new_ids,
        leaving=group.leaving + dropped,
        wanted_replicas=_wanted_replicas(table, group, wanted),
    )
    changed = replace(
        table,
        version=table.version + 1,
        next_replica_id=table.next_replica_id + len(new),
        groups={**table.groups, gid: group},
    )
    return changed, {
        "version": changed.version,
        "gid": gid,
        "joining": list(new_ids),
        "leaving": sorted(dropped_ids),
    }


def _wanted_replicas(table: ConfigTable, group: Group, change: Replicas) -> int:
    """Return `Group.wanted_replicas` after a change.

    A group that shrinks because of a drain remembers its former number of replicas. If it shrinks
    for any other reason, an operator has chosen the new number, and the result is 0.

    The metaserver remembers at most `REPLICAS`. Whether it should have more depends on the machines
    and zones that are left, and `eraft machine balance` decides that.
    """
    count = len(group.replicas) + len(change.add) - len(change.remove)
    is_chosen = count < len(group.replicas) and not all(map(table.is_drained, change.remove))
    wanted = group.wanted_replicas or len(group.replicas)
    if change.gid == METASERVER_GID:
        wanted = min(wanted, REPLICAS)
    return 0 if is_chosen or count >= wanted else wanted


def _rejection_reason(table: ConfigTable, group: Group, wanted: Replicas) -> str:
    """Return why the change is impossible, "" if it is possible."""
    by_node = {replica.node_id: replica for replica in group.replicas}
    for node_id in wanted.remove:
        if node_id not in by_node:
            return f"it has no replica on node {node_id}"
        # A replica that is still joining may be removed at any time, which takes its addition back.
        if group.changing and by_node[node_id].replica_id not in group.joining:
            return f"it is changing already ({_under_way(group)}): no other voter can leave now"
    for node_id in wanted.add:
        node = table.nodes.get(node_id)
        if node is None or node.store_id == "":
            return f"node {node_id} has not registered"
        if node_id in by_node and node_id not in wanted.remove:
            return f"it has a replica on node {node_id} already"
    count = len(group.replicas) + len(wanted.add) - len(wanted.remove)
    if count < 1:
        return "it would have no replica left"
    if count > limits.GROUP_REPLICAS:
        return f"it would have {count} replicas, at most {limits.GROUP_REPLICAS} are possible"
    if len(group.leaving) + len(wanted.remove) > limits.GROUP_LEAVING:
        return f"{len(group.leaving)} replicas are still leaving: wait until they have"
    return ""


def _under_way(group: Group) -> str:
    """Describe the replicas that are joining or leaving, for an error message."""
    parts = [f"replica {replica_id} is joining" for replica_id in group.joining]
    parts += [
        f"replica {replica.replica_id} on node {replica.node_id} is leaving"
        for replica in group.leaving
    ]
    return ", ".join(parts)


def settle(table: ConfigTable, report: Settle) -> Outcome:
    """Record a leader's report of completed changes, and forget the replicas that have left."""
    group = table.groups.get(report.gid)
    if group is None:
        return table, f"there is no group {report.gid}"
    settled = replace(
        group,
        joining=tuple(
            replica_id for replica_id in group.joining if replica_id not in report.joined
        ),
        leaving=tuple(
            replica for replica in group.leaving if replica.replica_id not in report.left
        ),
    )
    if settled == group:
        return table, {"version": table.version}
    # A group that is recovered from one surviving replica, its `origin`, starts again with a single
    # new replica, its founder. The recovery ends once that is reported as a voter.
    if settled.founders[0] not in settled.joining:
        settled = replace(settled, origin=0)
    return next_version(table, groups={**table.groups, report.gid: settled})


def forget(table: ConfigTable, wanted: Forget) -> Outcome:
    """Remove a node from the table if it has no replicas."""
    node_id = wanted.node_id
    if node_id in table.removed_nodes:
        return table, {"version": table.version}
    if node_id not in table.nodes:
        return table, f"there is no node {node_id}"
    gids = [
        gid
        for gid, group in sorted(table.groups.items())
        if any(replica.node_id == node_id for replica in group.members)
    ]
    if gids:
        groups = ", ".join(map(str, gids))
        return table, f"node {node_id} still has replicas of group {groups}"
    if len(table.removed_nodes) >= limits.TABLE_REMOVED_NODES:
        return table, f"no more than {limits.TABLE_REMOVED_NODES} nodes can be removed"
    nodes = {key: node for key, node in table.nodes.items() if key != node_id}
    removed = tuple(sorted((*table.removed_nodes, node_id)))
    return next_version(table, removed_nodes=removed, **with_nodes(table, nodes))


def with_nodes(table: ConfigTable, nodes: Nodes) -> dict[str, Any]:
    """Return the table's fields for a new set of nodes. A machine without nodes loses its drain."""
    machines = {node.machine for node in nodes.values()}
    return {"nodes": nodes, "drained": tuple(it for it in table.drained if it in machines)}
