"""The nodes that are of use to clients: whether this one is, and which others are alive."""

from __future__ import annotations

import logging

from eraft import limits
from eraft.node.peers.known import Peers
from eraft.node.routing.router import Router
from eraft.node.turn import Turn
from eraft.types import METASERVER_GID

logger = logging.getLogger("eraft.node")


class Availability:
    """A failure detector on the announcements of the other nodes."""

    def __init__(self, turn: Turn, router: Router, peers: Peers) -> None:
        self.cut_off = False
        """Whether this node hears neither the leader nor a majority of any data group.

        An election alone cuts no node off: no other node could serve either. But if it seems to
        take very long, only the link to the leader may be broken."""
        self.stopping = False
        """Whether this node has been told to stop."""
        self._turn = turn
        self._router = router
        self._peers = peers
        self._started_s = turn.now_s
        self._silent_ticks = 0
        self._led_s = turn.now_s
        """When a leader of a data group was last known, or none was needed."""

    @property
    def refuses_clients(self) -> bool:
        """Whether clients should go to another node. In cluster mode, redirections tell them."""
        return (self.cut_off or self.stopping) and self._router.standalone

    def is_up(self, node_id: int) -> bool:
        """Return whether a node runs, can be reached, and is not about to stop."""
        if node_id == self._router.node_id:
            return not self.refuses_clients
        peer = self._peers.get(node_id)
        return peer is not None and peer.connected and not peer.leaving and self._hears(node_id)

    def is_connected(self, node_id: int) -> bool:
        """Return whether this node can send to a node."""
        peer = self._peers.get(node_id)
        return node_id == self._router.node_id or (peer is not None and peer.connected)

    def tick(self) -> None:
        """Find out whether this node is cut off."""
        table, now_s = self._router.table, self._turn.now_s
        gids = [gid for gid in table.groups if gid != METASERVER_GID]
        is_silent = table.opened and not any(self._router.leader(gid, now_s) for gid in gids)
        if not is_silent:
            self._led_s = now_s
        elif now_s - self._led_s < limits.CUT_OFF_LEADER_S:
            is_silent = not any(map(self._hears_majority, gids))
        self._silent_ticks = self._silent_ticks + 1 if is_silent else 0
        refused, self.cut_off = self.refuses_clients, self._silent_ticks >= limits.CUT_OFF_TICKS
        if self.refuses_clients and not refused:
            logger.warning("this node is cut off from all groups, and refuses clients")
        elif refused and not self.refuses_clients:
            logger.info("this node takes clients again")

    def _hears_majority(self, gid: int) -> bool:
        node_ids = self._router.table.groups[gid].node_ids
        return 2 * sum(map(self._hears, node_ids)) > len(node_ids)

    def _hears(self, node_id: int) -> bool:
        if node_id == self._router.node_id:
            return True
        peer = self._peers.get(node_id)
        since_s = self._turn.now_s - limits.LEAD_STALE_S
        return peer is not None and max(peer.heard_s, self._started_s) >= since_s
