"""Detection of slow disks: this node's, and those of the other nodes.

The node measures how long the syncs of its log take. If they are slow, it announces their time to
its peers. `node/placement/leadership.py` and `node/ticking.py` use the result to transfer
leaderships, and to lengthen elections.

A node with a slow disk gives up its leaderships only if other nodes have much faster disks. If all
disks are slow, as on shared storage, the leaders stay, and elections wait as long as votes need to
become durable.
"""

from __future__ import annotations

import logging
from collections.abc import Collection

from eraft import limits
from eraft.node.disk.journal import Journal
from eraft.node.peers.gossip import Gossip
from eraft.node.peers.known import Peers
from eraft.node.turn import Turn

logger = logging.getLogger("eraft.node")

_BETTER = 4
"""A disk counts as better if it is this many times as fast. The margin is wide because a node
announces a new time at once only when that time has doubled."""
_SYNCS_PER_ELECTION = 4
"""An election waits for this many syncs: the votes of the candidate and of a voter, each of which
may wait behind a record that is already being written."""


class DiskSpeed:
    """The time that a sync takes on each node."""

    def __init__(self, node_id: int, turn: Turn, journal: Journal, peers: Peers, gossip: Gossip):
        self.own_s = 0.0
        """The time of a sync on this node, 0 unless it is slow."""
        self.warning = ""
        """The text of a warning, once syncs have been slow for limits.SLOW_DISK_S; otherwise ""."""
        self.slow: set[int] = set()
        """The nodes whose syncs are slow, this one included."""
        self.away: set[int] = set()
        """The nodes that do not answer: whatever their disks are, they cannot lead."""
        self._node_id = node_id
        self._turn = turn
        self._journal = journal
        self._peers = peers
        self._gossip = gossip
        self._seen_count = 0
        self._seen_sum_s = 0.0
        """The number of all syncs at the last measurement, and the sum of their times."""
        self._last_s = 0.0
        """The mean time of the syncs in the last tick that had any."""
        self._steady_s = 0.0
        """The lesser of the last two such means: a single stall does not make a disk slow."""
        self._synced_s = turn.now_s
        """When the last sync ended."""
        self._fast_s = turn.now_s
        """When a sync last ended while the disk counted as fast."""
        self._told_s = 0.0
        """The last `own_s` that was announced at once."""
        self._sync_s: dict[int, float] = {}
        """By node: the time of a sync, 0 if its disk is not slow."""

    def measure(self) -> None:
        """Look at the last syncs and at the announcements of the others; call it at each tick."""
        now_s = self._turn.now_s
        self._take_syncs(now_s)
        # A sync that has not ended yet counts with the time that it has taken so far.
        own_s = max(self._steady_s, self._journal.busy_s)
        self.own_s = own_s if own_s >= limits.SLOW_SYNC_S else 0.0
        # Announce a slowdown at once. Otherwise the other leaders would take their own disks for
        # the only slow ones, and transfer their leaderships here.
        if self.own_s > 2 * self._told_s:
            self._told_s = self.own_s
            self._gossip.announce_soon()
            if self._journal.busy_s > max(limits.SLOW_DISK_S, self.overdue_s):
                logger.warning("the log has been waiting for the disk for %.0f s", own_s)
        # Follow a recovery of the disk, so that the next slowdown is announced at once again.
        self._told_s = min(self._told_s, self.own_s)
        heard_s = now_s - limits.LEAD_STALE_S
        peers = self._peers
        self.away = {
            it for it, peer in peers.items() if not peer.connected or peer.heard_s < heard_s
        }
        self._sync_s = {it: peers[it].stats.sync_us / 1e6 for it in peers if it not in self.away}
        self._sync_s[self._node_id] = self.own_s
        self.slow = {it for it, sync_s in self._sync_s.items() if sync_s >= limits.SLOW_SYNC_S}

    def _take_syncs(self, now_s: float) -> None:
        """Update the mean times from the syncs that have ended since the last tick.

        If there has been no sync for a long time, the old means are forgotten.
        """
        syncs = self._turn.timings.log_syncs
        if syncs.sum_s != self._seen_sum_s:
            count = sum(syncs.counts)
            mean_s = (syncs.sum_s - self._seen_sum_s) / (count - self._seen_count)
            self._seen_count = count
            self._seen_sum_s = syncs.sum_s
            if self._steady_s < limits.SLOW_SYNC_S:
                self._fast_s = now_s
            self._steady_s = min(self._last_s, mean_s)
            self._last_s = mean_s
            self._synced_s = now_s
        elif now_s - self._synced_s > limits.SLOW_SYNC_KEPT_S:
            self._steady_s = self._last_s = 0.0
        self._warn(
            self._steady_s >= limits.SLOW_SYNC_S
            and self._synced_s - self._fast_s >= limits.SLOW_DISK_S
        )

    def _warn(self, is_slow: bool) -> None:
        if is_slow and not self.warning:
            self.warning = f"the disk is slow: a sync takes {self._steady_s * 1000:.0f} ms"
            logger.warning("%s", self.warning)
        elif self.warning and not is_slow:
            self.warning = ""
            logger.info("the disk is no longer slow")

    @property
    def overdue_s(self) -> float:
        """A sync that takes longer than this has stalled: it is much slower than the last ones."""
        return _BETTER * self._steady_s

    def is_better(self, node_id: int, sync_s: float) -> bool:
        """Return whether a node's disk is much faster than one that needs `sync_s`."""
        return node_id not in self.away and _BETTER * self._sync_s.get(node_id, 0.0) <= sync_s

    def most_are_better(self, voters: Collection[int], sync_s: float) -> bool:
        """Return whether the other nodes of a group would be faster without this one."""
        others = [it for it in voters if it != self._node_id]
        return 2 * sum(self.is_better(it, sync_s) for it in others) > len(others)

    def election_s(self, voters: Collection[int]) -> float:
        """Return the time that the disks of a candidate here and of a quorum add to an election."""
        others_s = sorted(
            self._sync_s[it] if it in self.slow else 0.0
            for it in voters
            if it != self._node_id and it not in self.away
        )
        # Beside its own vote, a candidate needs those of the fastest `len(voters) // 2` others.
        needed_s = max([self.own_s, *others_s[: len(voters) // 2]])
        return _SYNCS_PER_ELECTION * min(needed_s, limits.LONGEST_SYNC_S)
