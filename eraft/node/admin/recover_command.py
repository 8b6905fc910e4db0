"""The admin command RECOVER, which restarts a group that has lost its majority for good.

The group continues from this node's replica alone, so it may lose acknowledged writes. This module
checks that the group needs a recovery, and that this node can provide it. For a data group it then
asks the metaserver to change the config table. The metaserver itself is recovered on this node at
once. `placement/group_recovery.py` does the work in both cases. `eraft recover` sends the command,
and `AdminClient` calls `recover`.
"""

from __future__ import annotations

from collections.abc import Callable

from eraft import limits
from eraft.diagnosis.advice import name_of
from eraft.metaserver.operations import Recover
from eraft.node.node import Node
from eraft.node.table.meta_client import OnAnswer
from eraft.types import METASERVER_GID


def recover(
    node: Node, gid: int, on_answer: OnAnswer, gone: Callable[[], bool], *, anew: bool
) -> None:
    """Restart a group from this node alone, if that is possible and the group has no leader.

    With `anew`, the group restarts without any data, because no node has a replica of it. This
    module checks that only for this node, and `eraft recover` checks the others.
    """
    why = _refusal(node, gid, anew=anew)
    if why:
        on_answer({"error": f"node {node.node_id} cannot recover {name_of(gid)}: {why}"})
    elif gid != METASERVER_GID:
        # A quarantined replica, in `node.quarantines`, may be the survivor. `_refusal` rejects only
        # the quarantine of the whole node, which is `node.quarantined`.
        replica_id = 0 if anew else (node.quarantines.get(gid) or node.replicas[gid]).replica_id
        node.meta.request(Recover(gid, node.node_id, replica_id), on_answer, gone)
    else:
        node.placement.recover_metaserver(
            node.catalog.newest,
            node.authenticator.copy,
            lambda version: on_answer({"ok": {"version": version}}),
        )


def _refusal(node: Node, gid: int, *, anew: bool) -> str:
    """Return why a group cannot go on from this node, "" if it can."""
    if node.quarantined:
        return f"it is quarantined: {node.quarantined}"
    if gid in node.placement.recovery.under_way:
        return "that is under way"
    leader = node.leader_of(gid)
    if leader:
        return f"node {leader} leads it, so it needs no recovery"
    # `knows` is the part of this node that remembers when the group last had a known leader.
    knows = node.meta if gid == METASERVER_GID else node.replicas.get(gid)
    electing_s = max(limits.LEADERLESS_S, 4 * node.options.election_s)  # two rounds of an election
    if knows is not None and node.turn.now_s - knows.leader_known_s < electing_s:
        return "it may be electing a leader: try again in a few seconds"
    if gid == METASERVER_GID:
        # The metaserver restarts from this node's copies of the config table and of the users. So
        # the node must be registered in that table, and must have the users.
        known = node.table.nodes.get(node.node_id)
        belongs = known is not None and known.store_id == node.identity.store_id
        return "" if belongs and node.authenticator.accounts else "it does not know the cluster yet"
    if anew:
        return "it has a replica of it" if gid in {*node.replicas, *node.quarantines} else ""
    if gid not in {*node.replicas, *node.quarantines}:
        return "it has no replica of it"
    if gid in node.replicas and not node.replicas[gid].raft.conf.members:
        return "its replica has not received any data yet"
    return ""
