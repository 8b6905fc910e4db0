"""The part of `eraft status` about nodes that do not answer, as the other nodes see them.

A node may be down, or only out of reach from where the operator is. And only what the nodes say of
themselves shows that a group has lost its majority for good.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from eraft.diagnosis import advice
from eraft.diagnosis.advice import NodeState
from eraft.diagnosis.faults import Code, Fault

Status = dict[str, Any]


def mark(nodes: Mapping[int, Status], table_version: int) -> None:
    """Add `connected_to` to each node that does not answer: which others have a connection to it.

    Only those are asked that have the newest config table: the others may not know the node.
    """
    informed = {
        node_id: {it["node_id"] for it in node["unconnected"]}
        for node_id, node in nodes.items()
        if node.get("table_version") == table_version and "unconnected" in node
    }
    for node_id, node in nodes.items():
        if "error" in node:
            node["connected_to"] = [it for it, lacks in informed.items() if node_id not in lacks]


def alarm(node: Status) -> list[str]:
    """Return what an operator has to know of a node that does not answer, and what to check."""
    if not node.get("connected_to"):
        return [f"!! node {node['node_id']} DOES NOT ANSWER: {node['error']}"]
    return [
        f"!! node {node['node_id']} CANNOT BE REACHED FROM HERE: {node['error']}",
        f"   but {named(node['connected_to'])} can: it is not lost. Check from here its host name,"
        " the firewall and the certificate. If these are right, its process hangs: restart it",
    ]


def named(node_ids: Collection[int]) -> str:
    """Return nodes as people name them: node 1, or nodes 1, 2."""
    return f"node{'s' * (len(node_ids) > 1)} {', '.join(map(str, sorted(node_ids)))}"


def states(nodes: Collection[Status]) -> dict[int, NodeState]:
    """Return the input of the diagnosis, by node id."""
    formatted_again = Fault("formatted again", Code.FORMATTED_AGAIN)
    return {
        node["node_id"]: NodeState(
            up=not ("error" in node or node.get("formatted_again")),
            refusal=formatted_again if node.get("formatted_again") else "",
            warnings=tuple(node.get("warnings", ())),
            damaged=bool(node.get("quarantined")),
            quarantined=tuple(
                (it["gid"], why) for it in node.get("groups", ()) if (why := it.get("quarantined"))
            ),
        )
        for node in nodes
    }


def of_group(
    gid: int, replicas: list[Status], members: Mapping[int, NodeState], unreached: set[int]
) -> Status:
    """Return what the row of a group has about nodes that do not answer, or have lost its data.

    Of the nodes of its members, `down` do not answer or were formatted again; `unreached` do not
    answer here, but run; and `lost` have no sound replica any more, and say so. `hidden_leader` is
    one of the unreached, if the others know it as the leader.
    """
    term = max((it["term"] for it in replicas), default=0)
    leaders = {it["leader"] for it in replicas if it["term"] == term} & unreached
    return {
        "members": sorted(members),
        "down": sorted(it for it, node in members.items() if not node.up),
        "unreached": sorted(unreached & {*members}),
        "lost": sorted(it for it, node in members.items() if node.has_lost(gid)),
        "hidden_leader": min(leaders, default=None),
    }


def remedy(group: Status, nodes: Mapping[int, NodeState]) -> list[str]:
    """Return why a group has no leader, and what to do about it."""
    cause, node_ids = advice.cause(group["gid"], group["members"], nodes)
    if group["unreached"] and cause is not advice.Cause.LOST:
        return [f"ask from a machine that reaches {named(group['unreached'])}"]
    why, todo, command = advice.without_leader(cause, node_ids, {})
    rejections = [
        f"node {it['node_id']} {reason}"
        for it in group["replicas"]
        if (reason := it.get("refuses_votes"))
    ]
    told = rejections[:1] if cause is advice.Cause.UNKNOWN else []
    return [why, *told, f"{todo}: {command}" if command else todo]
