"""Space on the disks: which writes a group takes, by the free space of its nodes.

A filling disk refuses writes step by step, by their `Urgency`: first new jobs, and last the writes
that free space. Each urgency has a mark, which is the free space that it needs. The lowest mark is
the reserve, below which the node is full and takes no entries. `DiskBudget` computes the marks in
units that scale with the size of the disk.

`Node` calls `measure`, and the nodes tell each other the result. A leader then asks `refusal` what
its group as a whole has to refuse.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from enum import StrEnum
from math import inf
from typing import Final, NamedTuple

from eraft._impl import resp
from eraft.node.disk.disk_budget import DiskBudget
from eraft.node.peers.known import Peers
from eraft.node.replica.replica import Replica
from eraft.raft.quorum import VoteResult, vote_result
from eraft.shardkv.urgency import Urgency

logger = logging.getLogger("eraft.node")

_REFUSED: Final = {
    Urgency.PUSH: "pushes and large values",
    Urgency.COMMAND: "pushes and all single commands that add data",
    Urgency.TRANSACTION: "writes that only add data",
    Urgency.EXCHANGE: "writes that add any data",
}
_RESUME_UNITS: Final = 4
"""Refused writes resume only this many units above their mark, so that they do not flap."""
_SHADOW_UNITS: Final = 4
"""The shadow pages of all replicas may take this many units."""
_SMALL_UNITS: Final = 2
"""A write of up to this many units may take space from the reserve."""


class Role(StrEnum):
    """The sender of a write, as far as the write shows it."""

    PRODUCER = "producer"
    WORKER = "worker"
    OTHER = "other"


class Refusal(NamedTuple):
    """The writes that a group refuses: those up to an urgency."""

    urgency: Urgency
    why: str

    @property
    def reply(self) -> resp.ReplyError:
        """The error reply to a refused write."""
        return resp.ReplyError(b"MISCONF eraft refuses writes: " + self.why.encode())


class DiskSpace:
    """This node's free space compared with the marks, and the same for the nodes of a group.

    A group takes a write while a quorum has room for its urgency, and the leader is not full.
    """

    def __init__(self, node_id: int, budget: DiskBudget, peers: Peers) -> None:
        self.budget = budget
        self.shortage: Refusal | None = None
        """The writes for which this node has no room, None if it has room for all."""
        self.full = ""
        """Why this node takes no entries, "" while it does."""
        self.low = ""
        """Why groups that are led here take no buckets, "" while they do."""
        self.free_bytes = 0
        """The free space when it was last measured."""
        self.room_bytes = 0
        """The free space after the writes and compactions that were under way; 0 if unknown."""
        self.refused = dict.fromkeys(Role, 0)
        """How many writes the groups led here have refused by their urgency or size."""
        self._node_id = node_id
        self._peers = peers

    def measure(self, free_bytes: int, room_bytes: int) -> bool:
        """Note how much free space there is; return whether `shortage` has changed.

        The reserve has to be free now. The other marks are compared with `room_bytes`.
        """
        # The room is at least 1, because 0 means that it is unknown.
        room_bytes = max(room_bytes, 1)
        before = self.refused_urgency
        self.free_bytes = free_bytes
        self.room_bytes = room_bytes
        # The mark of moves is the free space that a node needs to take buckets from other groups.
        mark_bytes = self.budget.move_mark_bytes
        self.low = self._below(room_bytes, mark_bytes) if room_bytes < mark_bytes else ""
        shortage = self._find_shortage(free_bytes, room_bytes)
        if (shortage.urgency if shortage else 0) == before:
            return False
        self.shortage = shortage
        self.full = shortage.why if shortage and shortage.urgency is Urgency.DRAIN else ""
        logger.warning("%s", self.full or self.warning or "there is room on the disk again")
        return True

    def _find_shortage(self, free_bytes: int, room_bytes: int) -> Refusal | None:
        """Return the refusal of the highest urgency for which this node has no room, if any.

        DRAIN is the highest urgency, so its refusal means that of all writes.
        """
        budget = self.budget
        if free_bytes < budget.reserve_bytes:
            return Refusal(Urgency.DRAIN, self._below(free_bytes, budget.reserve_bytes))
        for urgency in reversed(_REFUSED):
            mark_bytes = budget.mark_bytes(urgency)
            if urgency <= self.refused_urgency:
                mark_bytes += _RESUME_UNITS * budget.unit_bytes
            if room_bytes < mark_bytes:
                return Refusal(urgency, self._below(room_bytes, mark_bytes))
        return None

    def _below(self, free_bytes: int, mark_bytes: int) -> str:
        return (
            f"free disk space {free_bytes >> 20} MiB is below {mark_bytes >> 20} MiB "
            f"on node {self._node_id}"
        )

    @property
    def refused_urgency(self) -> int:
        """The highest urgency for which this node has no room, 0 if there is none."""
        return self.shortage.urgency if self.shortage else 0

    @property
    def warning(self) -> str:
        """The writes for which this node has no room, "" if it has room for all or for none."""
        if self.shortage is None or self.full:
            return ""
        return (
            f"{self.shortage.why}: it has no room for {_REFUSED[self.shortage.urgency]}, "
            "while pops and deletions go on: see docs/runbooks/disk-short.md"
        )

    def shadow_bytes(self) -> int:
        """Return the room for the shadow pages of all replicas, which the disk has yet to take."""
        return 0 if self.low else _SHADOW_UNITS * self.budget.unit_bytes

    def spare_bytes(self, free_bytes: int) -> int:
        """Return how much of a node's free space a command may fill, by the marks of this node."""
        return max(free_bytes - self.budget.mark_bytes(Urgency.EXCHANGE), 0)

    def rejection_reason(self, replica: Replica) -> str:
        """Return why the group that this replica leads takes no writes at all, or else ""."""
        return self.full or self._short_quorum(replica, Urgency.DRAIN)

    def room_for_pushes(self, log_bytes: int) -> int | None:
        """Return how much more data fits before pushes are refused, None if that is unknown.

        The log's space counts as free, because the log shrinks when data needs the room.
        """
        if not self.room_bytes:
            return None
        return self.room_bytes + log_bytes - self.budget.mark_bytes(Urgency.PUSH)

    def room_for_caches(self, replica: Replica) -> float:
        """Return the room that the fullest disk of a group has above the mark of moves.

        A cache is a database that evicts keys to stay within its size.
        """
        rooms = map(self.room_bytes_of, {self._node_id, *replica.members.nodes.values()})
        return max(min(filter(None, rooms), default=inf) - self.budget.move_mark_bytes, 0)

    def shortage_for_caches(self, replica: Replica) -> str:
        """Return why the group led here takes no further data for caches, or else ""."""
        mark_bytes = self.budget.move_mark_bytes
        return self.low or self._lost_quorum(
            replica, lambda it: 0 < self.room_bytes_of(it) < mark_bytes
        )

    def refusal(self, replica: Replica) -> Refusal | None:
        """Return the writes that the group led here refuses, None if it takes all."""
        if self.full:
            return self.shortage
        for urgency in reversed(Urgency):
            if why := self._short_quorum(replica, urgency):
                if self.shortage and urgency <= self.shortage.urgency:
                    why = self.shortage.why
                return Refusal(
                    urgency, why if urgency is Urgency.DRAIN else f"{why}; pops and DEL go on"
                )
        return None

    def refusal_of_size(self, replica: Replica, size_bytes: int) -> Refusal | None:
        """Return a refusal unless a quorum has room for a large write above its reserve.

        A node needs the reserve for compactions, and only those free the space of deleted rows.
        """
        if size_bytes <= _SMALL_UNITS * self.budget.unit_bytes:
            return None
        mark_bytes = self.budget.reserve_bytes + size_bytes
        why = self._lost_quorum(replica, lambda it: 0 < self.room_bytes_of(it) < mark_bytes)
        advice = f"this write may need {mark_bytes >> 20} MiB; smaller ones and DEL go on"
        return Refusal(Urgency.DRAIN, f"{why}: {advice}") if why else None

    def room_bytes_of(self, node_id: int) -> int:
        """Return the `room_bytes` of a node, 0 if it is not known."""
        if node_id == self._node_id:
            return self.room_bytes
        peer = self._peers[node_id]
        return peer.stats.free_bytes if peer.connected else 0

    def _short_quorum(self, replica: Replica, urgency: Urgency) -> str:
        """Return why no quorum has room for an urgency, or "" if a quorum has."""
        return self._lost_quorum(replica, lambda it: self._refused_by(it) >= urgency)

    def _lost_quorum(self, replica: Replica, is_short: Callable[[int], bool]) -> str:
        """Return a text that names the short nodes, or "" if the reachable others are a quorum."""
        nodes = replica.members.nodes
        short = sorted(filter(is_short, nodes.values()))
        if not short:
            return ""
        has_room = {
            replica_id: it not in short and (it == self._node_id or self._peers[it].connected)
            for replica_id, it in nodes.items()
        }
        conf = replica.raft.conf
        if vote_result(conf.voters, has_room, conf.outgoing) is VoteResult.WON:
            return ""
        names = ", ".join(map(str, short))
        return f"group {replica.gid} has no quorum with free disk space (too little: nodes {names})"

    def _refused_by(self, node_id: int) -> int:
        """Return a node's `refused_urgency`. If it reports none, assume that of this node."""
        if node_id == self._node_id:
            return self.refused_urgency
        peer = self._peers[node_id]
        if peer.full:
            return Urgency.DRAIN
        return self.refused_urgency if peer.refused_urgency is None else peer.refused_urgency
