"""The setting `leader-zones`: the nodes that are preferred as leaders and as Sentinel's master.

Leaders (`placement/leadership.py`) and the master (`master_choice.py`) move to a node in a better
zone only if that node is *steady*. A node is steady if it has not failed for limits.ZONE_STEADY_S,
so a node that keeps failing attracts nothing.

While this node fails itself, and before its start, it cannot judge the others. So another node also
counts as steady if it has not failed since shortly after this node's own last failure.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf

from eraft import limits
from eraft.metaserver import zone_choices
from eraft.metaserver.cluster_settings import ClusterSettings
from eraft.metaserver.table import ConfigTable
from eraft.node.peers.known import Peers
from eraft.node.peers.link_health import LinkHealth
from eraft.node.routing.availability import Availability
from eraft.node.routing.router import Router
from eraft.node.turn import Turn


class LeaderZones:
    """The ranks of the nodes by their zones, and their health."""

    def __init__(
        self,
        turn: Turn,
        router: Router,
        peers: Peers,
        links: LinkHealth,
        availability: Availability,
        setting: Callable[[], str],
        stall_s: float,
    ) -> None:
        self.better: set[int] = set()
        """The steady nodes in better zones than that of this node."""
        self.worse: set[int] = set()
        """The nodes that are not steady, and those in worse zones."""
        self._turn = turn
        self._router = router
        self._peers = peers
        self._links = links
        self._availability = availability
        self._setting = setting
        self._stall_s = stall_s
        """A node that is delayed by more than this has failed, as it would lose its groups."""
        self._value = ""
        """The setting at the last tick. A new value forgives all failures."""
        self._ticked_s = turn.now_s
        self._failed_s: dict[int, float] = {}
        """By node: when it last failed."""
        self._leaders: dict[int, int] = {}
        """By group: its last known leader."""

    def rank(self, node_id: int) -> int:
        """Return the rank of a node's zone in the setting: 0 is best, and unlisted is last."""
        ranks = zone_choices.ranks(self._setting())
        node = self._router.table.nodes.get(node_id)
        return ranks.get(node.zone if node else "", len(ranks))

    def tick(self) -> None:
        """Note the nodes that fail, and compare the others with this one."""
        now_s = self._turn.now_s
        own_id = self._router.node_id
        has_stalled = now_s - self._ticked_s > self._stall_s
        self._ticked_s = now_s
        if (value := self._setting()) != self._value:
            self._value = value
            for it in self._failed_s, self._leaders, self.better, self.worse:
                it.clear()
        if not value:
            return
        failing = {*filter(self._is_failing, self._peers), *self._deposed()}
        if has_stalled or not self._availability.is_in_touch:
            failing.add(own_id)
        self._failed_s |= dict.fromkeys(failing, now_s)
        # A node is steady if it has not failed after `since_s`. Failures until shortly after this
        # node's own last one do not count, as they may only reflect that one.
        as_long_s = self._failed_s.get(own_id, -inf) + limits.ZONE_CONTACT_S
        since_s = max(now_s - limits.ZONE_STEADY_S, as_long_s)
        steady = {it for it in self._peers if self._failed_s.get(it, -inf) <= since_s} - failing
        own_rank = self.rank(own_id)
        self.better = {it for it in steady if self.rank(it) < own_rank}
        self.worse = {it for it in self._peers if it not in steady or self.rank(it) > own_rank}

    def _is_failing(self, node_id: int) -> bool:
        """Return whether another node stalls, or could not keep groups or clients."""
        peer = self._peers[node_id]
        late_s = self._turn.now_s - peer.heard_s - limits.LEADS_INTERVAL_S
        if max(late_s, peer.stats.sync_us / 1e6) > self._stall_s:
            return True
        if peer.standing is not None and (peer.standing.refuses or peer.standing.is_unfit):
            return True
        return peer.leaving or peer.full or node_id in self._links.broken

    def _deposed(self) -> set[int]:
        """Return the nodes that have just lost a group to a worse zone, which only a fault causes.

        This is the only sign of a short stall between two announcements.
        """
        router = self._router
        before = self._leaders
        self._leaders = {
            gid: router.leader(gid, self._turn.now_s) or before.get(gid, 0)
            for gid in router.table.groups
        }
        changes = ((before.get(gid, 0), new) for gid, new in self._leaders.items())
        return {old for old, new in changes if old != new and self.rank(old) < self.rank(new)}


def warning(table: ConfigTable, settings: ClusterSettings) -> str:
    """Return which preferred zones have no node, "" if all have one.

    CONFIG SET accepts such a zone: its machines may come later, and a restore sets the zones of
    the cluster that the backup is from.
    """
    known = {node.zone for node in table.nodes.values()}
    unknown = [it for it in zone_choices.ranks(settings.leader_zones) if it not in known]
    if not unknown:
        return ""
    return (
        f"`leader-zones` names {', '.join(unknown)}, where no node is"
        f" (zones with nodes: {', '.join(sorted(known - {''})) or 'none'})"
    )
