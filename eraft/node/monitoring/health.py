"""The checks behind `/health` and `/ready`, as far as they need only this node's own state.

A *fault* fails both checks. An *unready reason* fails only `/ready`, and a *warning* fails neither.
`readiness.py` adds the reasons that depend on the reports of other nodes. STATUS, the reports, the
metrics and the library's `host` use the same functions.

A *program's* node is one that runs an application's state machine, instead of Redis's commands.
"""

from __future__ import annotations

from eraft import limits
from eraft.diagnosis.faults import Code, Fault, of_storage
from eraft.node.node import Node
from eraft.node.peers.handshake import Refused
from eraft.node.routing import leader_zones
from eraft.types import METASERVER_GID


def faults(node: Node) -> list[Fault]:
    """Return the faults of this node that do not pass by themselves."""
    quarantined = sorted((gid, state.quarantined) for gid, state in node.quarantines.items())
    found = of_storage(node.quarantined, quarantined, node.disk_space.full, node.writing.stall)
    # A sync counts as stalled only if it is also much slower than this disk's last ones.
    busy_s = node.journal.busy_s
    if busy_s > max(node.options.election_s, limits.DISK_BUSY_S, node.disk_speed.overdue_s):
        found.append(Fault(f"the disk has not answered for {busy_s:.1f} s", Code.DISK_STALLED))
    if node.state_machine is not None and (removed := removal(node)):
        found.append(removed)
    return found


def removal(node: Node) -> Fault | None:
    """Return the fault of a program's member that was removed or replaced, None for any other.

    The others hang up on such a member, so its own config table may never show the removal.
    """
    refusals = (it.refusal for it in node.peers.values())
    is_told = any(isinstance(it, Refused) and it.code is Code.REMOVED for it in refusals)
    if not (is_told or node.node_id in node.table.removed_nodes):
        return None
    what = f"member {node.node_id} was removed from the cluster"
    cure = "stop it, and start any successor with a new id and an empty directory"
    return Fault(f"{what}: {cure}", Code.REMOVED)


def is_opening(node: Node) -> bool:
    """Return whether `eraft up` runs this node, and has yet to open the cluster.

    `eraft up` is recognized by the setting `peers_at`, in which it lists the node's own machine.
    """
    return not node.table.opened and f",{node.options.machine}=" in f",{node.options.peers_at}"


def warnings(node: Node) -> list[str]:
    """Return the reasons for which this node needs an operator soon. A restart would not help.

    A node whose certificate has expired keeps the connections that it has until it is restarted.
    """
    of_disk = node.disk_space.warning, node.disk_speed.warning
    # `lost` lists the groups whose leaders only other nodes reach.
    of_links = node.availability.fault if node.availability.lost else ""
    of_zones = leader_zones.warning(node.table, node.authenticator.copy)
    found = (*of_disk, of_links, of_zones, clock_warning(node), node.catalog.copy_warning)
    return [*node.expiry.warnings, *filter(None, found)]


def clock_warning(node: Node) -> str:
    """Return by how much the clock of a group led here is off, "" if none is."""
    offset_ms, gid = worst_clock(node)
    if abs(offset_ms) < limits.CLOCK_OFF_MS:
        return ""
    how, when = ("ahead of", "early") if offset_ms > 0 else ("behind", "late")
    effect = f"keys with an absolute expiry time expire that much too {when}"
    if node.state_machine is not None:
        effect = "the program's methods see a time that is off by as much"
    return (
        f"the clock of group {gid} is {abs(offset_ms) // 1000} s {how} the wall clocks, so"
        f" {effect}: see docs/runbooks/clock-off.md"
    )


def worst_clock(node: Node) -> tuple[int, int]:
    """Return the largest offset in ms of the clock of a group led here, and that group."""
    # After a pause, this node may read old announcements, which make wall clocks seem behind.
    if node.turn.now_s < node.load.informed_s:
        return 0, 0
    offsets = [(it.clock_offset_ms, it.gid) for it in node.replicas.values() if it.serving]
    return max(offsets, key=lambda it: abs(it[0]), default=(0, 0))


def unjoined_reasons(node: Node) -> list[str]:
    """Return why a program's node is no full member yet. Its cluster has no buckets to open."""
    # Such a node creates its groups by itself, and `obstacle` says what that waits for.
    if node.setup is not None and not node.setup.done:
        return [node.setup.obstacle]
    if node.replicas.keys() <= {METASERVER_GID}:
        return ["this node has no replica of a data group"]
    return [
        f"the replica of group {gid} does not vote yet"
        for gid, replica in sorted(node.replicas.items())
        if not replica.raft.conf.votes(replica.replica_id)
    ]


def unready_reasons(node: Node) -> list[str]:
    """Return the reasons for which clients should use other nodes for now."""
    found: list[str] = [*faults(node)]
    if node.state_machine is not None and removal(node):
        return found  # All other reasons follow from that fault.
    if node.node_id in node.table.removed_nodes:
        found.append("this node was removed from the cluster: only an empty directory can join")
    elif node.node_id not in node.table.nodes:
        found.append("this node is not in the config table yet")
    elif node.state_machine is not None:
        found += unjoined_reasons(node)
    elif not node.table.opened:
        step = "`eraft up` is opening it" if is_opening(node) else "see `eraft meta open`"
        found.append(f"the cluster is not open yet: {step}")
    if node.authenticator.only:
        found.append("a backup is being restored; if that was interrupted, run it again")
    if node.leadership.leaving:
        found.append("this node is stopping")
    if node.availability.fault:
        found.append(node.availability.fault)
    found += [
        f"group {gid} has no leader that this node can reach"
        for gid, replica in sorted(node.replicas.items())
        if not (replica.leading or replica.following)
    ]
    return found
