"""Disaster recovery: the groups that have lost their quorum, and the node to recover each from.

`eraft recover` makes its choices with these functions, from a status report. The nodes carry out
the recovery: see `eraft.node.placement.group_recovery`.
"""

from eraft.diagnosis.advice import listed, name_of
from eraft.errors import EraftError
from eraft.tools.cluster_client import admin, status_report
from eraft.tools.failures import CommandFailed
from eraft.tools.supervisor.lifecycle import processes
from eraft.types import METASERVER_GID

Survivors = dict[int, tuple[int, ...]]
"""The recency of each node's surviving state of a group, as a sort key."""


def check_reach(report: status_report.Status, chosen: list[int]) -> None:
    """Refuse to recover a `chosen` group if a running node of it cannot be reached from here."""
    for group in report["groups"]:
        if group["gid"] in chosen and group["unreached"]:
            raise CommandFailed(
                f"{listed('node', group['unreached'])} is running and may have newer data of"
                f" {name_of(group['gid'])}, but cannot be reached from here: see `eraft status`."
                " To recover without it, name a node with --from"
            )


def choose_groups(report: status_report.Status, gid: int | None) -> list[int]:
    """Return the groups to recover, the metaserver first."""
    leaders = {group["gid"]: status_report.leader_of(group) for group in report["groups"]}
    lost = sorted(it for it, leader in leaders.items() if leader is None)
    if gid is None:
        return lost
    if gid not in leaders:
        raise CommandFailed(f"there is no group {gid}")
    if gid not in lost:
        raise CommandFailed(
            f"{name_of(gid)} has a leader, on node {leaders[gid]}: it needs no recovery"
        )
    if METASERVER_GID in lost and gid != METASERVER_GID:
        raise CommandFailed("the metaserver has no leader either: recover that first, as group 0")
    return [gid]


def survivors(report: status_report.Status, gid: int) -> Survivors:
    """Return the nodes that have state of a group. Quarantined replicas rank lowest.

    Logs are compared as in an election: by their last term, and then by their last index.
    """
    group = next(it for it in report["groups"] if it["gid"] == gid)
    logs: Survivors = {
        it["node_id"]: (int(not it["quarantined"]), it["last_term"], it["last_index"])
        for it in group["replicas"]
        # A replica without voters is new, and still waits for its first snapshot.
        if it["voters"]
    }
    if gid != METASERVER_GID:
        return logs
    return {  # each node has a copy of the metaserver's state, but a replica may be ahead
        it["node_id"]: (it["table_version"], it["users_revision"], *logs.get(it["node_id"], ()))
        for it in report["nodes"]
        if not ("error" in it or it["quarantined"] or it.get("formatted_again"))
    }


def choose_source(gid: int, left: Survivors, wanted: int | None) -> int:
    """Return the node to recover from, which must have the most recent state."""
    best = max(sorted(left), key=lambda node_id: left[node_id])
    if wanted is None:
        return best
    if wanted not in left:
        raise CommandFailed(f"node {wanted} has no usable data of {name_of(gid)}")
    if left[best] > left[wanted]:
        raise CommandFailed(
            f"node {best} has newer data of {name_of(gid)} than node {wanted}: name that node, or"
            " stop it if its data is unusable"
        )
    return wanted


def empty_start_node(
    report: status_report.Status, gid: int, left: Survivors, wanted: int | None
) -> int:
    """Return the node on which a group restarts empty: the one with the fewest replicas."""
    if left or gid == METASERVER_GID:
        raise CommandFailed(f"{name_of(gid)} still has data: recover it without --anew")
    replicas = {
        node["node_id"]: len(node["groups"])
        for node in report["nodes"]
        if "groups" in node and all(it["gid"] != gid for it in node["groups"])
    }
    if wanted is not None and wanted not in replicas:
        raise CommandFailed(f"{name_of(gid)} cannot be restarted on node {wanted}")
    if not replicas:
        raise CommandFailed(f"there is no node on which {name_of(gid)} could be restarted")
    return wanted or min(sorted(replicas), key=lambda node_id: replicas[node_id])


def wait_served(gid: int, where: str, timeout_s: float) -> None:
    """Wait until a group is served by the node."""

    def served() -> bool:
        try:
            groups = admin.ask(where, "STATUS")["groups"]
        except EraftError:
            return False
        return any(group["gid"] == gid and group["serving"] for group in groups)

    if not processes.wait_until(served, timeout_s):
        raise CommandFailed(
            f"{name_of(gid)} is not served after {timeout_s:g} s: see `eraft status`"
        )
