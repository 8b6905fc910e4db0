"""Log lines about a replica's role, and about the votes and entries that it refuses.

Each `Replica` has a `RoleLog`, and passes it the role changes and refusals that the Raft core
reports. Routine and repeated events go to the DEBUG level. The node's status shows `rejection`, so
that an operator can see why a group elects no leader.
"""

from __future__ import annotations

import logging

from eraft.node.replica.group_members import Members
from eraft.raft import RaftReplica, Reason, Refusal, Role, RoleChange

logger = logging.getLogger("eraft.replica")

_ROUTINE = frozenset((Reason.OLD_TERM, Reason.HAS_VOTED, Reason.ENTRY_MISSING))
"""Refusals that come with any contested election, and with any follower that catches up."""


class RoleLog:
    """Tells operators who leads a group, and why nobody does."""

    def __init__(self, raft: RaftReplica, members: Members) -> None:
        self._raft = raft
        self._members = members
        self._refusals: set[tuple[int, Reason]] = set()
        """The refusals that were logged since the group last had a leader."""
        self.rejection = ""
        """The text of the last refusal; "" while there is a leader."""

    def on_refused(self, refusal: Refusal) -> None:
        """Log why a peer is refused. Until there is a leader, a repetition goes only to DEBUG."""
        raft = self._raft
        peer = refusal.peer
        known = (peer, refusal.why) in self._refusals
        self._refusals.add((peer, refusal.why))
        # A refusal without a peer is the replica's own refusal to commit.
        who = f"node {self._members.node_of(peer) or '?'}" if peer else "to commit"
        about = f"entry {refusal.index} of " if refusal.index else ""
        text = f"refuses {who}: {refusal.why.value} ({about}term {refusal.term})"
        if not raft.leader_id:
            self.rejection = text
        level = logging.DEBUG if known or refusal.why in _ROUTINE else logging.INFO
        logger.log(level, "group %d: replica %d %s", raft.gid, raft.replica_id, text)

    def on_role_changed(self, change: RoleChange) -> None:
        """Log the replica's new role."""
        # A replica that campaigns in vain changes its role twice a second.
        has_leader = change.role is Role.LEADER or change.leader_id != 0
        logger.log(
            logging.INFO if has_leader else logging.DEBUG,
            "group %d: replica %d is %s in term %d, the leader is on node %s: %s",
            self._raft.gid,
            self._raft.replica_id,
            change.role.name.lower(),
            change.term,
            self._members.node_of(change.leader_id) or "?",
            change.why,
        )
        if has_leader:
            self._refusals.clear()
            self.rejection = ""
