"""Failure detection: whether this node is of use to clients, and which other nodes are up.

A node has a *fault* if it is *cut off* from all data groups, or if it has *lost* a group whose
leader other nodes still reach. In standalone mode, such a node refuses clients, so that they go to
another node. With the setting `patience_s`, it first lets them wait that long. `Node.tick` updates
the state from the announcements of the other nodes.
"""

from __future__ import annotations

import logging

from eraft import features, limits
from eraft.node.peers.gossip import Gossip
from eraft.node.peers.known import Peers, Reach
from eraft.node.peers.link_health import LinkHealth
from eraft.node.routing.router import Router
from eraft.node.turn import Turn
from eraft.types import METASERVER_GID

logger = logging.getLogger("eraft.node")


class Availability:
    """A failure detector on the announcements of the other nodes."""

    def __init__(
        self,
        turn: Turn,
        router: Router,
        peers: Peers,
        links: LinkHealth,
        gossip: Gossip,
        patience_s: float,
    ) -> None:
        self.cut_off = False
        """Whether this node hears neither the leader nor a majority of any data group.

        An election alone cuts no node off, because no other node could serve either. But a node
        that has known no leader for limits.CUT_OFF_LEADER_S is cut off even if it hears a majority:
        its links to the leaders may be the only broken ones.
        """
        self.lost: list[int] = []
        """The data groups whose leaders this node does not reach, once another node has reached
        more leaders for limits.LOST_LEADER_S. A group without any leader is not lost, because no
        other node could serve it either.
        """
        self.reach: Reach | None = None
        """The `Reach` that this node announces; None before features.LINK_HEALTH."""
        self.stopping = False
        """Whether this node has been told to stop."""
        self.fault_s = 0.0
        """For how long this node had had a `fault` at the last tick."""
        self._patience_s = patience_s
        self._turn = turn
        self._router = router
        self._peers = peers
        self._links = links
        self._gossip = gossip
        self._started_s = turn.now_s
        self._silent_ticks = 0
        """For how many ticks in a row the condition of `cut_off` has held."""
        self._led_s = turn.now_s
        """When a leader of a data group was last known, or none was needed."""
        self._level_s = turn.now_s
        """The last time at which this node was *level*: it missed no leader, or no other node had
        reached more leaders for several ticks.
        """
        self._level_ticks = 0
        """For how many ticks in a row this node has not been behind another one."""
        self._lost_ticks = 0
        """For how many ticks in a row `_level_s` has been at least limits.LOST_LEADER_S ago."""
        self._sound_s = turn.now_s
        """When this node last had no `fault`."""

    @property
    def fault(self) -> str:
        """Why other nodes are of more use to clients, "" if they are not."""
        if self.cut_off:
            return "this node is cut off from all groups"
        if not self.lost:
            return ""
        groups = ", ".join(f"group {gid}" for gid in self.lost)
        nodes = ", ".join(f"node {node_id}" for node_id in sorted(self._links.broken))
        text = f"this node reaches no leader of {groups}, though other nodes do"
        return f"{text}: it has no link to {nodes}" if nodes else text

    @property
    def refuses_clients(self) -> bool:
        """Whether clients should go to another node. In cluster mode, redirections tell them."""
        return (self.cut_off or bool(self.lost) or self.stopping) and self._router.standalone

    @property
    def has_given_up(self) -> bool:
        """Whether this node `refuses_clients`, and its patience is over or it is stopping.

        Until then its ports stay open, because a client's pool may need a new connection at any
        time.
        """
        return self.refuses_clients and (self.stopping or self.fault_s >= self._patience_s)

    @property
    def is_in_touch(self) -> bool:
        """Whether this node hears the leader, or a majority of the voters, of a data group.

        Unlike `cut_off`, this has no delay. A leader does not count by hearing itself: it steps
        down only some time after it has lost its followers.
        """
        router = self._router
        now_s = self._turn.now_s
        if not router.table.opened or router.node_id in router.table.removed_nodes:
            return False
        others = self._links.heard()
        return any(
            router.leader(gid, now_s) in others or self._is_majority(gid, {router.node_id, *others})
            for gid in self._data_gids
        )

    @property
    def may_be_split(self) -> bool:
        """Whether the nodes that this one does not hear could serve a data group by themselves."""
        router = self._router
        unheard = router.table.nodes.keys() - {router.node_id, *self._links.heard()}
        return bool(unheard) and any(self._is_majority(gid, unheard) for gid in self._data_gids)

    def is_up(self, node_id: int) -> bool:
        """Return whether a node runs, can be reached, and takes clients."""
        if node_id == self._router.node_id:
            return not self.refuses_clients
        peer = self._peers.get(node_id)
        if peer is None or peer.leaving or (peer.standing and peer.standing.refuses):
            return False
        return peer.connected and self._hears(node_id)

    def is_connected(self, node_id: int) -> bool:
        """Return whether this node can send to a node."""
        peer = self._peers.get(node_id)
        return node_id == self._router.node_id or (peer is not None and peer.connected)

    def tick(self) -> None:
        """Find out whether this node is cut off from all groups, or from some."""
        router = self._router
        links = self._links
        now_s = self._turn.now_s
        leaders = {gid: router.leader(gid, now_s) for gid in self._data_gids}
        missing = [gid for gid, it in leaders.items() if not it or it in links.broken]
        reach = Reach(links.unreached, links.announced_count, len(leaders) - len(missing))
        if router.table.protocol >= features.LINK_HEALTH and reach != self.reach:
            self.reach = reach
            self._gossip.announce_soon()
        refused = self.refuses_clients
        had_given_up = self.has_given_up
        self._find_cut_off(leaders)
        self._find_lost(missing, reach.leaders)
        if not (self.cut_off or self.lost):
            self._sound_s = now_s
        self.fault_s = now_s - self._sound_s
        if self.has_given_up and not had_given_up:
            logger.warning("%s; refusing clients", self.fault)
        elif self.refuses_clients and not refused:
            logger.warning("%s; its clients wait for up to %g s", self.fault, self._patience_s)
        elif refused and not self.refuses_clients:
            logger.info("this node accepts clients again")

    def _find_cut_off(self, leaders: dict[int, int]) -> None:
        """Update `cut_off`. `leaders` has the node that leads each data group, or 0 for none."""
        now_s = self._turn.now_s
        # Before the table is *opened* at the cluster's first set-up, no leader is needed.
        is_silent = self._router.table.opened and not any(leaders.values())
        if not is_silent:
            self._led_s = now_s
        elif now_s - self._led_s < limits.CUT_OFF_LEADER_S:
            # So far this may be an election, which needs a majority of a group to be heard.
            heard = set(filter(self._hears, (self._router.node_id, *self._peers)))
            is_silent = not any(self._is_majority(gid, heard) for gid in leaders)
        self._silent_ticks = self._silent_ticks + 1 if is_silent else 0
        self.cut_off = self._silent_ticks >= limits.CUT_OFF_TICKS

    def _find_lost(self, missing: list[int], reached: int) -> None:
        """Update `lost`, by comparing the number of reached leaders with that of other nodes.

        Their numbers drop for a moment at each leadership transfer. So this node counts as level
        again only after several ticks.
        """
        is_behind = bool(missing) and any(
            peer.reach and peer.reach.leaders > reached and self._links.hears(node_id)
            for node_id, peer in self._peers.items()
        )
        self._level_ticks = 0 if is_behind else self._level_ticks + 1
        if not missing or self._level_ticks >= limits.CUT_OFF_TICKS:
            self._level_s = self._turn.now_s
        is_late = self._turn.now_s - self._level_s >= limits.LOST_LEADER_S
        self._lost_ticks = self._lost_ticks + 1 if is_late else 0
        self.lost = missing if self._lost_ticks > limits.CUT_OFF_TICKS else []

    @property
    def _data_gids(self) -> list[int]:
        return [gid for gid in self._router.table.groups if gid != METASERVER_GID]

    def _is_majority(self, gid: int, node_ids: set[int]) -> bool:
        """Return whether these nodes have a majority of a group's voters.

        Only a replica knows the voters. Without one here, all members in the config table count.
        """
        router = self._router
        replica = router.groups.get(gid)
        voters = (replica and replica.members.voter_nodes) or router.table.groups[gid].node_ids
        return 2 * len(node_ids.intersection(voters)) > len(voters)

    def _hears(self, node_id: int) -> bool:
        if node_id == self._router.node_id:
            return True
        peer = self._peers.get(node_id)
        since_s = self._turn.now_s - limits.LEAD_STALE_S
        # Right after this node's start, each peer counts as heard until it has had time to
        # announce.
        return peer is not None and max(peer.heard_s, self._started_s) >= since_s
