"""Queries on the config table in its JSON form, as STATUS TABLE and META QUERY return it.

A cluster is *open* once its bootstrap has assigned the buckets. To *drain* a machine is to move all
replicas off it. A group shrinks if no other machine can take its replica.
"""

from __future__ import annotations

from typing import Any

from eraft.databases import BUCKET_OF, CLUSTER, STANDALONE
from eraft.types import METASERVER_GID

Table = dict[str, Any]


def mode(table: Table) -> str:
    """Return the mode of the cluster. The JSON form leaves out the default."""
    return str(table.get("mode", CLUSTER))


def databases(table: Table) -> dict[int, list[int]]:
    """Return the databases of each group that has any; there are none in cluster mode."""
    found: dict[int, list[int]] = {}
    for number, bucket in enumerate(BUCKET_OF if mode(table) == STANDALONE else ()):
        for start, end, gid in table["buckets"]:
            if start <= bucket <= end:
                found.setdefault(gid, []).append(number)
    return found


def placement(table: Table) -> dict[int, list[int]]:
    """Return the nodes of each group, the metaserver included."""
    return {
        int(gid): [replica["node_id"] for replica in group["replicas"]]
        for gid, group in table["groups"].items()
    }


def zones(table: Table) -> dict[int, str]:
    """Return the zone of each node, "" if it has none."""
    return {int(node_id): node.get("zone", "") for node_id, node in table["nodes"].items()}


def machines(table: Table) -> dict[int, str]:
    """Return the machine of each node, "" if it has none."""
    return {int(node_id): node.get("machine", "") for node_id, node in table["nodes"].items()}


def drained(table: Table) -> list[str]:
    """Return the machines that are to have no replicas. The JSON form leaves out an empty list."""
    return [*table.get("drained", ())]


def unused_machines(table: Table) -> list[str]:
    """Return the machines of an open cluster that no group needs."""
    machine_of = machines(table)
    used = {machine_of[node_id] for nodes in placement(table).values() for node_id in nodes}
    return sorted({*machine_of.values()} - used - {""}) if table["opened"] else []


def lacking_groups(table: Table) -> dict[int, int]:
    """Return the groups that a drain has left short of replicas, with the number they want."""
    groups = table["groups"].items()
    return {int(gid): it["wanted_replicas"] for gid, it in groups if "wanted_replicas" in it}


def wanted_replicas(table: Table) -> dict[int, int]:
    """Return how many replicas each group should have."""
    return {gid: len(nodes) for gid, nodes in placement(table).items()} | lacking_groups(table)


def unregistered(table: Table, node_ids: list[int]) -> list[int]:
    """Return the given nodes that the metaserver does not know yet."""
    return [it for it in node_ids if not table["nodes"].get(str(it), {}).get("store_id")]


def has_empty_group(table: Table) -> bool:
    """Return whether a group other than the metaserver owns no bucket."""
    owners = {gid for _, _, gid in table["buckets"]}
    return not {*map(int, table["groups"])} <= {METASERVER_GID, *owners}


def next_group(table: Table) -> int:
    """Return the number of the next new group. Numbers are never used again."""
    return 1 + max(map(int, [*table["groups"], *table["removed_groups"]]))


def next_node(table: Table) -> int:
    """Return the id of the next new node. Ids are never used again."""
    return 1 + max(map(int, [*table["nodes"], *table["removed_nodes"]]))


def metaserver_peers(table: Table) -> dict[int, str]:
    """Return the peer addresses of the metaserver's members, which a new node needs.

    Leaving members are included, as any member may lead.
    """
    group = table["groups"][str(METASERVER_GID)]
    members = {replica["node_id"] for replica in group["replicas"] + group["leaving"]}
    return {node_id: table["nodes"][str(node_id)]["peer"] for node_id in sorted(members)}
