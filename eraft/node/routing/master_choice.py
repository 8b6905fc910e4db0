"""The choice of the master that all nodes name to the clients of Redis Sentinel.

In standalone mode, each node also acts as a sentinel. Any node could be the master, as each serves
all keys. So the choice needs no consensus, and works without the metaserver. The leader of database
0 is preferred, because that saves most clients a hop. But a node stays the master while it is up:
at a switch, clients such as go-redis close their connections and repeat the commands under way,
which then take effect twice.

`SentinelMaster` asks for the result. The nodes agree through their announcements, by these rules:

- The master announces a *claim*, with a term above all that it has heard. These terms have nothing
  to do with Raft's. The newest claim wins, so an old master that returns causes no switch.
- Without a claim, each node chooses by itself. A node that chooses itself makes the next claim,
  unless the others reach a node that it does not: that one may be the master.
- A node is *in touch* if it hears the leader, or a majority, of at least one data group. Otherwise
  it names no new master, and makes no new claim.
- A node gives up its claim if it refuses clients, or has more broken links than another one.
- Nodes in the best of the `leader-zones` are chosen first. A master gives up its claim for a node
  in a better zone only if that node is steady, see `LeaderZones`.

A node's `Standing` is the part of its announcement that matters here: its claim, whether it refuses
clients, and whether it is *unfit*, which means that another node has fewer broken links.
"""

from __future__ import annotations

from eraft import features, limits
from eraft.databases import BUCKET_OF
from eraft.node.peers.gossip import Gossip
from eraft.node.peers.known import Peers, Standing
from eraft.node.peers.link_health import LinkHealth
from eraft.node.routing.availability import Availability
from eraft.node.routing.leader_zones import LeaderZones
from eraft.node.routing.router import Router
from eraft.node.turn import Turn

_UNTOLD = Standing()


class MasterChoice:
    """This node's choice of the master, and its own claim."""

    def __init__(
        self,
        turn: Turn,
        router: Router,
        peers: Peers,
        links: LinkHealth,
        availability: Availability,
        gossip: Gossip,
        zones: LeaderZones,
    ) -> None:
        self.own = Standing()
        self._turn = turn
        self._router = router
        self._peers = peers
        self._links = links
        self._availability = availability
        self._gossip = gossip
        self._zones = zones
        self._named = 0
        """The last result of `name`."""
        self._term = 0
        """The newest term that this node has heard of."""
        self._claimed_s = turn.now_s
        """The last time at which a node that is up had a claim, or claims were not in use."""

    @property
    def announced(self) -> Standing | None:
        """The standing that this node announces; None in cluster mode or with an old protocol."""
        router = self._router
        return self.own if router.standalone and router.table.protocol >= features.CLAIMS else None

    @property
    def up(self) -> list[int]:
        """The nodes that take clients, as far as this one knows."""
        return list(filter(self._availability.is_up, self._router.table.nodes))

    def advertise(self, sentinel: str, sentinel_replica: str) -> None:
        """Set the addresses of this node's ports for the clients of Sentinel."""
        self.own = self.own._replace(sentinel=sentinel, sentinel_replica=sentinel_replica)

    def standing(self, node_id: int) -> Standing:
        """Return the last known standing of a node."""
        if node_id == self._router.node_id:
            return self.own
        peer = self._peers.get(node_id)
        return (peer and peer.standing) or _UNTOLD

    def name(self) -> int:
        """Return the master for a client, 0 if this node knows none."""
        if not self._availability.is_in_touch:
            return self._named if self._is_still_master() else 0
        master = self._choose(self.up)
        self._named = master or self._named
        return master

    def _is_still_master(self) -> bool:
        """Return whether the last named master is surely the only one, while out of touch.

        That is so if the silent nodes are too few to have a master of their own, as when one of two
        replicas restarts. A client then waits at the master, instead of getting an error.
        """
        availability = self._availability
        is_removed = self._router.node_id in self._router.table.removed_nodes
        if availability.cut_off or availability.may_be_split or is_removed:
            return False
        return self._named in self.up and bool(self.standing(self._named).claim)

    def is_confirmed(self, master: int, before: int) -> bool:
        """Return whether other nodes confirm a switch from `before` (0 if unknown) to `master`.

        They do if the new master has made a claim, or if the old one is down for them too. If the
        old one is unknown, the state of every node must be known, as any of them could have a
        claim.
        """
        if self.standing(master).claim:
            return True
        if not before:
            return all(map(self._is_known, self._router.table.nodes))
        return before not in self.up and self._is_known(before)

    def tick(self) -> None:
        """Make, keep or give up the claim."""
        if self.announced is None:
            self._claimed_s = self._turn.now_s
            return
        up = self.up
        refuses = self._availability.refuses_clients
        self._term = max([self._term, *(self.standing(it).claim for it in self._peers)])
        is_claimed = any(self.standing(it).claim for it in up)
        if is_claimed:
            self._claimed_s = self._turn.now_s
        claim = 0
        # `links.better` has the nodes with fewer broken links than this one.
        is_unfit = bool(self._links.better)
        # A node that refuses clients is not in `up`, so it does not choose itself.
        if not (is_unfit or self._yields(up)) and self._choose(up) == self._router.node_id:
            # If a claim exists, the choice of this node means that its own is the newest.
            claim = self.own.claim if is_claimed else self._next_claim()
        own = self.own._replace(claim=claim, refuses=refuses, is_unfit=is_unfit)
        if own != self.own:
            self.own = own
            self._gossip.announce_soon()

    def _yields(self, up: list[int]) -> bool:
        """Return whether this node has to leave the claim to a node in a better zone.

        Any fit node of the best zone may be chosen next. So all of them have to be in
        `zones.better`, which has the steady nodes in better zones than that of this node.
        """
        zones = self._zones
        if not zones.better:
            return False
        fit = [it for it in up if not self.standing(it).is_unfit]
        best = min(map(zones.rank, fit), default=0)
        return all(it in zones.better for it in fit if zones.rank(it) == best)

    def _is_known(self, node_id: int) -> bool:
        """Return whether a node's state is known: this node hears it, or no other node does."""
        links = self._links
        is_own_word = node_id == self._router.node_id or node_id in links.heard()
        return is_own_word or node_id not in self._router.table.nodes or links.all_miss(node_id)

    def _choose(self, up: list[int]) -> int:
        """Return the best master among the nodes that are up, 0 if there is none.

        The newest claim wins. Without a claim, the node that was named last is preferred, but only
        for limits.SENTINEL_CLAIM_S, because the nodes may have named different ones.
        """
        is_recent = self._turn.now_s - self._claimed_s < limits.SENTINEL_CLAIM_S
        kept = self._named if is_recent else 0
        leader = self._leader()

        def rank(node_id: int) -> tuple[int, ...]:
            # The lowest rank wins. A claim makes it negative, and so beats all other criteria.
            told = self.standing(node_id)
            if told.claim:
                return -told.claim, node_id
            zone = self._zones.rank(node_id)
            return 0, told.is_unfit, zone, node_id != kept, node_id != leader, node_id

        return min(up, key=rank, default=0)

    def _next_claim(self) -> int:
        """Return the term of a new claim, or 0 if it is too early for one.

        The very first claim waits until database 0 has a leader, so that this leader gets it.
        """
        is_informed = self._availability.is_in_touch and self._links.reaches_all_living()
        if not is_informed or not (self._term or self._leader()):
            return 0
        self._term += 1
        return self._term

    def _leader(self) -> int:
        return self._router.leader(self._router.table.owner(BUCKET_OF[0]), self._turn.now_s)
