"""Space on the disks: a group takes writes while its leader and a quorum have some left."""

from __future__ import annotations

import logging

from eraft._impl import resp
from eraft.node.peers.known import Peers
from eraft.node.replica.replica import Replica
from eraft.raft.quorum import VoteResult, vote_result

logger = logging.getLogger("eraft.node")

MOVE_MARK_FACTOR = 2
"""Below so many times its minimum of free disk space a node takes no buckets of other groups."""


class DiskSpace:
    """Decides by the free disk space of all nodes which groups take writes.

    A node below its minimum of free disk space takes no entries, and tells all others so.
    """

    def __init__(self, node_id: int, min_free_bytes: int, peers: Peers) -> None:
        self.full = ""
        """Why this node takes no entries, "" while it does."""
        self.low = ""
        """Why groups that are led here take no buckets, "" while they do.

        The remaining space is for the writes of clients.
        """
        self.free_bytes = 0
        """The free space when it was last measured."""
        self._node_id = node_id
        self._min_free_bytes = min_free_bytes
        self._peers = peers

    def measure(self, free_bytes: int) -> bool:
        """Note how much free space there is; return whether `full` has begun or ended."""
        self.free_bytes = free_bytes
        self.low = self._below(free_bytes, MOVE_MARK_FACTOR * self._min_free_bytes)
        full = self._below(free_bytes, self._min_free_bytes)
        if bool(full) == bool(self.full):
            return False
        self.full = full
        logger.warning("%s", self.full or "there is room on the disk again")
        return True

    def _below(self, free_bytes: int, min_free_bytes: int) -> str:
        """Return the error text if there is less space than that, "" if there is enough."""
        if free_bytes >= min_free_bytes:
            return ""
        return (
            f"free disk space {free_bytes >> 20} MiB is below {min_free_bytes >> 20} MiB "
            f"on node {self._node_id}"
        )

    def rejection_reason(self, replica: Replica) -> str:
        """Return why the group that this replica leads takes no writes now, "" if it does."""
        return self.full or self._full_quorum(replica)

    def refusal(self, replica: Replica) -> resp.ReplyError | None:
        """Return the error for writes to the group led here, None if it takes them."""
        why = self.rejection_reason(replica)
        return resp.ReplyError(b"MISCONF eraft refuses writes: " + why.encode()) if why else None

    def _full_quorum(self, replica: Replica) -> str:
        """Return which full disks prevent a quorum; nodes that cannot be reached do not count."""
        nodes = {r: node for r, node in replica.members.nodes.items() if r != replica.replica_id}
        peers = {r: self._peers[node] for r, node in nodes.items()}
        full = sorted(node for r, node in nodes.items() if peers[r].full)
        if not full:
            return ""
        has_space = {r: peer.connected and not peer.full for r, peer in peers.items()}
        has_space[replica.replica_id] = True
        conf = replica.raft.conf
        if vote_result(conf.voters, has_space, conf.outgoing) is VoteResult.WON:
            return ""
        names = ", ".join(map(str, full))
        return f"group {replica.gid} has no quorum with free disk space (too little: nodes {names})"
