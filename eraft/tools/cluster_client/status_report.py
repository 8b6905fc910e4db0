"""One report from the status of all nodes of a cluster, as `eraft status` shows it.

`gather` asks each node for its STATUS, and joins the answers with the config table into a row
for each node and each group. The report is a plain dict, as it is also printed as JSON. Other tools
use it to find leaders, and to wait for a state of the cluster.

A node's row has "error" if it does not answer. A group has a `hidden_leader` if its leader is on a
node that cannot be reached from here. A node's *store id* names its data directory, so another id
shows that the node was *formatted again*, and has lost its data. A cluster is *open* once its
bootstrap has assigned the buckets.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

from eraft.databases import CLUSTER, STANDALONE, parts_of
from eraft.diagnosis import from_status, inactive
from eraft.diagnosis.advice import NodeState, buckets_to_move, is_alone, shared_machines, vital
from eraft.diagnosis.faults import read_codes
from eraft.errors import EraftError
from eraft.tools.cluster_client import admin, config_table, first_release, move_status
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.failures import CommandFailed
from eraft.types import METASERVER_GID

STATUS_S = 3.0
"""The timeout for a node's STATUS."""
COUNT_S = 60.0
"""The timeout for counting keys. After a start, a node counts about a million in a second."""

Status = dict[str, Any]

NEEDS_OPERATOR = ("formatted_again", "reserved_for", "inactive")
"""Faults that make the exit status 1, although all buckets are served."""


def gather(addresses: dict[int, str], cluster_id: str = "", *, count_keys: bool = False) -> Status:
    """Return the report on the cluster to which the admin addresses belong.

    `addresses` is node id -> address; ids of 0 and below stand for unknown ids.
    CommandFailed if no node answers. The other nodes come from the nodes' own
    copies of the config table, so the metaserver is not needed.
    """
    answers = ask_all(addresses, cluster_id, count_keys=count_keys)
    clusters = {node["cluster_id"] for node in answers.values() if "error" not in node}
    if not clusters:
        raise CommandFailed(_why_no_status(answers.values()))
    if len(clusters) > 1:
        raise CommandFailed(f"these are nodes of several clusters: {', '.join(sorted(clusters))}")
    (cluster_id,) = clusters
    nodes = {
        node.get("node_id", node_id): node
        for node_id, node in answers.items()
        if node_id > 0 or "error" not in node
    }

    def known_version(node: Status) -> int:
        return int(node.get("table_version", -1))

    # Ask the nodes that the newest table names. One of them may have an even newer table.
    version = -1
    while known_version(newest := max(nodes.values(), key=known_version)) > version:
        version = known_version(newest)
        table = known_table(newest)
        others = {int(node): entry["admin"] for node, entry in table["nodes"].items()}
        others = {node: where for node, where in others.items() if node not in nodes}
        nodes |= ask_all(others, cluster_id, count_keys=count_keys)
    refuse_formatted_again(nodes, table)
    for node_id in {*nodes} & {*table["removed_nodes"]}:
        nodes[node_id] |= {"removed": True, "groups": []}
    inactive.mark(nodes)
    from_status.mark_silent(nodes, table["version"])
    rows = [{"node_id": node, **_where(table, node), **nodes[node]} for node in sorted(nodes)]
    groups = group_rows(rows, table)
    to_move = buckets_to_move(table["moves"], table["wanted"])
    return {
        "served": from_status.is_served(groups, moving=to_move > 0)
        and not any(row.get(it) for row in rows for it in NEEDS_OPERATOR),
        "table_version": table["version"],
        "opened": table["opened"],
        "mode": config_table.mode(table),
        "metaserver": "answers" if from_status.works(groups[0]) else "does not answer",
        "buckets_to_move": to_move,
        "paused": table["paused"],
        "move_bytes_per_s": table["move_bytes_per_s"],
        "moves": move_status.open_moves(table, rows, {it["gid"] for it in groups if leader_of(it)}),
        "unused_machines": config_table.unused_machines(table),
        "moved": move_status.ended_moves(rows),
        "nodes": rows,
        "groups": groups,
    }


def _why_no_status(failures: Iterable[Status]) -> str:
    """Return why no node has told its status. A node that refuses runs, so refusals come first."""
    refusing: dict[str, list[str]] = {}
    errors = []
    for node in failures:
        if node.get("refuses"):
            refusing.setdefault(node["error"], []).append(node["admin"])
        else:
            errors.append(node["error"])
    refusals = [f"refused by {', '.join(where)}: {why}" for why, where in refusing.items()]
    return "\n".join([*refusals, *errors]) if refusals else f"no node answers: {'; '.join(errors)}"


def known_table(node: Status) -> Status:
    """Return the config table that a node has."""
    if first_release.is_earlier(node):
        return first_release.table(node["asked"], STATUS_S)
    found: Status = admin.ask(node["asked"], "STATUS", "TABLE", answer_s=STATUS_S)
    return found


def _where(table: Status, node_id: int) -> Status:
    """Return the machine and zone of a node, which it cannot tell itself if it is down.

    Only the table says whether it is drained.
    """
    known = table["nodes"].get(str(node_id), {})
    machine = known.get("machine", "")
    is_drained = machine in config_table.drained(table)
    return {"machine": machine, "zone": known.get("zone", ""), "drained": is_drained}


def refuse_formatted_again(nodes: dict[int, Status], table: Status) -> None:
    """Mark the nodes whose store is not the registered one: their peers refuse them.

    The replicas of such a node are not members of their groups, so they are left out.
    """
    for node_id, node in nodes.items():
        registered = table["nodes"].get(str(node_id), {}).get("store_id")
        if registered and "error" not in node and node["store_id"] != registered:
            node |= {"formatted_again": True, "groups": []}


def full_disk(nodes: list[Status]) -> str:
    """Return why the first node with a full disk takes no writes, "" if there is none."""
    return next((str(why) for node in nodes if (why := node.get("refuses_writes"))), "")


def silent_nodes(report: Status) -> str:
    """Return the end of a sentence that names the nodes that do not answer."""
    silent = " ".join(str(node["node_id"]) for node in report["nodes"] if "error" in node)
    return f", and these nodes do not answer: {silent}" if silent else ""


def leader_of(group: Status) -> int | None:
    """Return the node that leads a group, also if it does not answer here."""
    found: int | None = group["hidden_leader"] or group["leader"]
    return found


def direct(nodes: Iterable[Status]) -> dict[str, str]:
    """Map advertised client addresses to those that this program has to dial instead."""
    return {told: where for node in nodes for told, where in node.get("direct", {}).items()}


def ask_all(
    addresses: dict[int, str], cluster_id: str = "", *, count_keys: bool = False
) -> dict[int, Status]:
    """Return the STATUS of every node by its id; ids of 0 and below stand for unknown ids.

    `asked` is the address at which the node answered. If the node does not answer,
    or another node does, the value is {"admin", "error"}. It also has "refuses" if the node
    answers with an error, as to a wrong password.
    """

    def ask(node_id: int, where: str) -> Status:
        if not where:
            return {"admin": "-", "error": "it has not registered yet"}
        try:
            answer: Status = admin.ask(where, "STATUS", answer_s=STATUS_S)
            if count_keys:  # can take long, so only a node that has just answered is asked
                with contextlib.suppress(admin.Unreachable):
                    answer = admin.ask(where, "STATUS", "KEYS", answer_s=COUNT_S)
            if isinstance(answer, dict):
                _attach_codes(answer, where)
        except admin.Refused as error:
            return {"admin": where, "error": str(error), "refuses": True}
        except EraftError as error:
            return {"admin": where, "error": str(error)}
        if not isinstance(answer, dict) or "node_id" not in answer:
            return {"admin": where, "error": f"{where}: this is not the status of an eraft node"}
        expected = node_id <= 0 or node_id == answer["node_id"]
        if not expected or cluster_id not in ("", answer["cluster_id"]):
            who = f"node {answer['node_id']} of cluster {answer['cluster_id']!r}"
            return {"admin": where, "error": f"{where}: another node answers there: {who}"}
        return {**answer, "asked": where}

    with ThreadPoolExecutor(32) as pool:  # it starts only the threads that it needs
        return dict(zip(addresses, pool.map(ask, addresses, addresses.values()), strict=True))


def _attach_codes(node: Status, where: str) -> None:
    """Move the `codes` of a node's status to the messages that they belong to."""
    coded = read_codes(node.pop("codes", []), where)
    for rows, name in (("unconnected", "refusal"), ("groups", "quarantined")):
        for row in node.get(rows, ()) if coded else ():
            row[name] = coded.get(row[name], row[name])


def group_rows(nodes: list[Status], table: Status | None = None) -> list[Status]:
    """Return one row per group, with the statistics of the leader of the highest term.

    Without a leader the statistics are those of the replica with the highest term and
    commit index. With a config table every group in it has a row, even if no node
    reports a replica; `empty` marks groups without buckets in an open cluster, and
    `awaits_buckets` those to which some are to move. `from_status.of_group` has more.
    """
    groups = {int(gid): group for gid, group in (table["groups"] if table else {}).items()}
    nodes_of = {
        gid: {it["node_id"] for it in (*group["replicas"], *group["leaving"])}
        for gid, group in groups.items()
    }
    machines = config_table.machines(table) if table else {}
    wanted = config_table.wanted_replicas(table) if table else {}
    zones = config_table.zones(table) if table else {}
    owners = {gid for _, _, gid in table["buckets"]} if table else set()
    awaiting = move_status.awaiting(table) if table else set()
    databases = config_table.databases(table) if table else {}
    replicas: dict[int, list[Status]] = {gid: [] for gid in groups}
    for node in nodes:
        for group in node.get("groups", ()):
            replicas.setdefault(group["gid"], []).append({"node_id": node["node_id"], **group})
    states = {it["node_id"]: from_status.node_state(it) for it in nodes}
    # These nodes do not answer here, but other nodes are connected to them.
    unreached = {node["node_id"] for node in nodes if node.get("connected_to")}
    rows = []
    for gid in sorted(replicas):
        node_ids = nodes_of.get(gid, set())
        voters = [it["node_id"] for it in groups[gid]["replicas"]] if gid in groups else []
        hosts = {it: states.get(it, NodeState()) for it in node_ids}
        reported = sorted(replicas[gid], key=lambda it: it["node_id"])
        leaders = [it for it in reported if it["role"] == "leader"]
        sound = [it for it in reported if not it.get("quarantined")]
        # The replica whose statistics stand for the group.
        speaker = max(
            leaders or sound or reported, key=lambda it: (it["term"], it["commit"]), default={}
        )
        # Groups of other state machines report None: they need no buckets.
        needs_none = gid in (METASERVER_GID, *owners) or speaker.get("buckets", 0) is None
        rows.append(
            {
                "gid": gid,
                "leader": speaker["node_id"] if leaders else None,
                **{name: speaker.get(name) for name in GROUP_FIELDS},
                "empty": bool(owners) and not needs_none,
                "databases": databases.get(gid, []),
                "awaits_buckets": gid in awaiting,
                # A data group with the weight 0 gives up its buckets, and is then removed.
                "leaving": gid in groups and gid > 0 and not groups[gid]["weight"],
                "replicas": reported,
                "wanted_replicas": wanted.get(gid, 0),
                **from_status.of_group(gid, reported, hosts, unreached),
                "crowded": shared_machines(node_ids, machines),
                "vital_machines": vital(voters, machines),
                "vital_zones": vital(voters, zones),
                "alone": is_alone(node_ids, machines),
            }
        )
    return rows


GROUP_FIELDS = (
    *("serving", "refuses_writes"),
    *("term", "commit", "applied", "last_index", "log_size_bytes", "buckets", "keys"),
    *("voters", "outgoing", "learners", "change", "progress", "clock_offset_ms"),
)


def buckets_owned(groups: list[Status]) -> int:
    """Return how many buckets the groups own, as their leaders report it."""
    return sum(group["buckets"] or 0 for group in groups)


def changes_of(group: Status, mode: str) -> list[str]:
    """Return the changes of a group's members that are under way, and whether it can be removed."""
    lines = []
    gid = group["gid"]
    if group["leaving"]:
        lines.append(
            f"group {gid} is leaving; to keep it: eraft meta weight {gid} 1, then"
            " eraft meta rebalance"
        )
    elif group["empty"] and not group["awaits_buckets"]:
        how = "rebalance" if mode == CLUSTER else f"move {gid} dbN"
        lines.append(
            f"group {gid} has no {parts_of(mode)}; to give it some: eraft meta {how};"
            f" to remove it: eraft meta leave {gid}"
        )
    if group["outgoing"]:
        old, new = (" ".join(map(str, group[half])) for half in ("outgoing", "voters"))
        lines.append(f"group {gid} is changing from replicas {old} to {new} (joint configuration)")
    for learner in group["progress"] or ():
        if learner["replica_id"] in (group["learners"] or ()):
            how_far = f"{learner['match_index']} of {group['last_index']} entries"
            if learner["state"] == "snapshot":
                how_far = "it is receiving a snapshot"
            lines.append(
                f"group {gid}: replica {learner['replica_id']} on node"
                f" {learner['node_id']} is a learner: {how_far}"
            )
    if group["change"]:
        lines.append(f"group {gid}: the leader {group['change']}")
    return lines


def describe_databases(mode: str, databases: Mapping[int, Sequence[int]]) -> list[str]:
    """Return the mode and the databases of each group; nothing in cluster mode."""
    if mode != STANDALONE:
        return []
    return ["standalone mode: clients may use any node for any database"] + [
        f"group {gid} has {' '.join(f'db{it}' for it in own)}"
        for gid, own in sorted(databases.items())
        if own
    ]


def ask_metaserver(nodes: Nodes, *words: str | bytes | int) -> Any:
    """Send a META command; if the metaserver has no leader, the error names the silent nodes."""
    try:
        return nodes.ask("META", *words)
    except admin.Refused as error:
        raise CommandFailed(f"{error}{why_silent(nodes)}") from error


def why_silent(nodes: Nodes) -> str:
    """Return the end of a sentence that says that the metaserver has no leader, or else ""."""
    with contextlib.suppress(EraftError):
        report = gather(nodes.addresses)
        if not any(
            group["gid"] == METASERVER_GID and leader_of(group) for group in report["groups"]
        ):
            return f": it has no leader{silent_nodes(report)}"
    return ""


NO_USAGE: Final[Status] = {
    "job_queues": [],
    "omitted_queues": 0,
    "omitted_dead_jobs": 0,
    "unsearched_groups": [],
    "impatient_nodes": [],
    "push_refusal": None,
    "queues": [],
    "more_queues": False,
    "databases": [],
    "disks": [],
    "restoring": [],
    "stopped_scripts": [],
    "archive": None,
    "usage_error": None,
}
"""The usage of a cluster whose nodes tell none."""


def ask_usage(report: Status) -> Status:
    """Return the usage as the node with the most peers sees it; earlier releases tell none.

    If the nodes fail to tell it, `usage_error` says why: silence would look like health.
    """
    why = None
    nodes = [it for it in report["nodes"] if "error" not in it]
    for node in sorted(nodes, key=lambda it: (len(it.get("unconnected", ())), -it["uptime_s"])):
        try:
            found: Status = admin.ask(node["asked"], "STATUS", "USAGE", answer_s=STATUS_S)
            return NO_USAGE | found
        except EraftError as error:
            if not admin.is_unknown_command(error):
                why = str(error)
    return NO_USAGE | {"usage_error": why}
