"""The input of the diagnosis, from the nodes' replies to STATUS.

`tools/cluster_client/` gathers the replies into one report, and completes it with the `mark_`
functions and `of_group`. `eraft status` then turns the report into a `State` with `state`.

A node that gives no reply may be down, or only out of the operator's reach. The connections of the
other nodes tell the two cases apart. A replica counts as lost only if its node says so.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping
from typing import Any

from eraft.databases import STANDALONE
from eraft.diagnosis.advice import NEXT_STEPS, NodeState, listed, named_groups, next_step, sentence
from eraft.diagnosis.faults import Code, Fault, of_storage
from eraft.diagnosis.problems import GroupState, State
from eraft.types import BUCKETS, METASERVER_GID

Status = dict[str, Any]

SIDELINED = ("error", "quarantined", "formatted_again", "removed")
"""The fields of a node that explain why it takes no part: it does not answer, its log is damaged,
it has a new data directory under its old id, or it is no longer in the config table."""


def mark_silent(nodes: Mapping[int, Status], table_version: int) -> None:
    """Add `connected_to` to each node that does not answer: the nodes that are connected to it.

    Only nodes with the newest config table count, because the others may not know the silent node.
    """
    informed = {
        node_id: {it["node_id"] for it in node["unconnected"]}
        for node_id, node in nodes.items()
        if node.get("table_version") == table_version and "unconnected" in node
    }
    for node_id, node in nodes.items():
        if "error" in node:
            node["connected_to"] = [it for it, lacks in informed.items() if node_id not in lacks]


def mark_lagging(report: Status, earlier: Status) -> bool:
    """Add `behind` and `cut_from` to each node, and return whether all of these lists are empty.

    `behind` lists the groups in which the node's voter has not applied an entry that was already
    committed in the `earlier` report. `cut_from` lists the running nodes to which the node has no
    connection.
    """
    others = (*SIDELINED, "inactive")
    running = {it["node_id"]: it for it in report["nodes"] if not any(map(it.get, others))}
    commits = {it["gid"]: it["commit"] for it in earlier["groups"] if it["leader"] is not None}
    for node in report["nodes"]:
        node["behind"] = []
        node["cut_from"] = []
    for node in running.values():
        unconnected = {it["node_id"] for it in node.get("unconnected", ())}
        node["cut_from"] = sorted(unconnected & {*running})
    for group in report["groups"]:
        for replica in group["replicas"]:
            votes = replica["replica_id"] in (group["voters"] or ())
            lags = replica["applied"] < commits.get(group["gid"], 0)
            if votes and lags and replica["node_id"] in running and not replica.get("quarantined"):
                running[replica["node_id"]]["behind"].append(group["gid"])
    return not any(node["behind"] or node["cut_from"] for node in running.values())


def of_group(
    gid: int, replicas: list[Status], members: Mapping[int, NodeState], unreached: set[int]
) -> Status:
    """Return the fields of a group's row that describe its unavailable members.

    Three fields list node ids. The `down` nodes do not answer, or were formatted again. The
    `unreached` nodes do not answer this command, but are connected to other nodes. The `lost` nodes
    report that they no longer have a sound replica. `hidden_leader` is the unreached node that the
    other replicas follow, if there is one.
    """
    term = max((it["term"] for it in replicas), default=0)
    leaders = {it["leader"] for it in replicas if it["term"] == term} & unreached
    return {
        "members": sorted(members),
        "down": sorted(it for it, node in members.items() if node.refusal or not node.up),
        "unreached": sorted(unreached & {*members}),
        "lost": sorted(it for it, node in members.items() if node.has_lost(gid)),
        "hidden_leader": min(leaders, default=None),
    }


def is_served(groups: list[Status], *, moving: bool = False) -> bool:
    """Return whether every group takes reads and writes and every bucket has an owner.

    Only groups of shardkv have buckets; those of other state machines have none. While buckets are
    `moving`, their sum is not checked, because the groups have counted them at different times.
    """
    data = [group for group in groups if group["gid"] != METASERVER_GID]
    complete = moving or sum(group["buckets"] or 0 for group in data) == BUCKETS
    owned = complete or all(group["buckets"] is None for group in data)
    return bool(data) and owned and all(map(works, groups))


def works(group: Status) -> bool:
    """Return whether a group takes reads and writes.

    An `empty` group has no buckets, and so need not serve. A leader that cannot be asked is assumed
    to serve.
    """
    if group["empty"] or group["hidden_leader"]:
        return True
    return group["leader"] is not None and group["serving"] and not group["refuses_writes"]


def state(report: Status) -> State:
    """Return the state of the cluster in a report of `eraft status`."""
    nodes = report["nodes"]
    newest = max(nodes, key=lambda it: it.get("table_version", -1))
    return State(
        0,
        {
            it["node_id"]: node_state(it)._replace(shortcomings=(*_shortcomings(it, newest),))
            for it in nodes
        },
        {it["gid"]: _group_state(it) for it in report["groups"]},
        restoring=any(it.get("reserved_for") for it in nodes),
        standalone=report["mode"] == STANDALONE,
    )


def node_state(node: Status) -> NodeState:
    """Return the state of a node, from its status and the marks of this package."""
    groups = node.get("groups", ())
    quarantined = tuple((it["gid"], why) for it in groups if (why := it.get("quarantined")))
    # The field `quarantined` of the node itself is set if its log is damaged.
    damage, full, stall = (
        node.get(it) or "" for it in ("quarantined", "refuses_writes", "store_stalled")
    )
    faults = of_storage(damage, quarantined, full, stall)
    refusal = ""
    if node.get("formatted_again"):
        refusal = Fault("its directory was formatted again", Code.FORMATTED_AGAIN)
        faults.append(refusal)
    return NodeState(
        node.get("machine", ""),
        "error" not in node,
        refusal,
        tuple(faults),
        tuple(node.get("warnings", ())),
        bool(damage),
        quarantined,
        node.get("zone", ""),
        drained=node.get("drained", False),
        error=node.get("error", ""),
        reached_by=tuple(node.get("connected_to", ())),
        removed=node.get("removed", False),
    )


def _shortcomings(node: Status, newest: Status) -> Iterator[tuple[str, str]]:
    """Yield what is wrong with a running node, and the next step."""
    if others := node.get("connected_to"):
        yield (
            f"cannot be reached from here: {node['error']}",
            f"It is connected to {listed('node', others)}, so it is not lost. Check its host name,"
            " the firewall and the certificate. If these are right, it hangs: restart it.",
        )
    is_leaderless = {it["leader"] for it in node.get("groups", ())} == {None}
    if node.get("removed"):
        yield "was removed from the cluster", "Stop it."
    elif why := node.get("inactive"):
        yield f"takes no part: {why}", sentence(next_step(why))
    elif is_leaderless and node["table_version"] < newest["table_version"]:
        adopt = shlex.join(
            ["eraft", "meta", "adopt", "--from", newest["admin"], "--node", node["admin"]]
        )
        todo = f"If all nodes that it knows were replaced: {adopt}"
        yield "knows no leader, and its config table is outdated", todo
    if gids := node.get("behind"):
        yield f"is behind in {named_groups(gids)}", "Stop no other node until it has caught up."
    if others := node.get("cut_from"):
        todo = f"{sentence(NEXT_STEPS[Code.NO_CONNECTION])} Stop no node until they connect."
        yield f"cannot connect to {listed('node', others)}", todo


def _group_state(group: Status) -> GroupState:
    rejections = (
        f"node {it['node_id']} {why}"
        for it in group["replicas"]
        if (why := it.get("refuses_votes"))
    )
    is_sound = works(group)
    return GroupState(
        tuple(group["members"]),
        leader=(group["hidden_leader"] or group["leader"]) is not None,
        refuses="" if is_sound else group["refuses_writes"] or "",
        vote_rejection=next(rejections, ""),
        in_use=not group["empty"],
        awaits_buckets=group["awaits_buckets"],
        serving=is_sound or group["serving"],
        wanted_replicas=group.get("wanted_replicas", 0),
        vital={"zone": group["vital_zones"], "machine": group["vital_machines"]},
    )
