"""Leadership transfers: balancing of leaders, and handover by nodes that should not lead.

A node hands over its groups for one of these reasons, of which the first has the highest priority.
It is about to stop. Its disk is full, so its groups would take no writes, although other replicas
could. Its disk is much slower than those of the other replicas. It has more broken links than
another node, so the nodes behind these links could not use its groups. Or a steady node is in a
better one of the `leader-zones`.

The zone ranks last, because a preferred node that is unfit would hand the group back. Elections
ignore zones: any node may win one, and then hands over. A node also evens out the number of groups
that the nodes lead, unless it is about to stop, or its disk is full or slow. `Node.tick` calls
`Leadership.tick`.

A node is *steady* if it has not failed for a while (see `routing/leader_zones.py`). A *successor*
is a voter that could take over a group now.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from math import inf

from eraft import limits
from eraft.errors import NotApplied
from eraft.node.disk.disk_speed import DiskSpeed
from eraft.node.peers.gossip import Gossip
from eraft.node.peers.link_health import LinkHealth
from eraft.node.replica.disk_space import DiskSpace
from eraft.node.replica.replica import Replica
from eraft.node.replica.replica_host import ReplicaHost
from eraft.node.routing.leader_zones import LeaderZones
from eraft.node.routing.router import Router
from eraft.raft.ready import PeerStatus
from eraft.types import METASERVER_GID

logger = logging.getLogger("eraft.leads")


def next_transfer(
    node_id: int,
    leads: Mapping[int, int],
    successors: Mapping[int, Collection[int]],
    machines: Mapping[int, str],
) -> tuple[int, int] | None:
    """Return a group that `node_id` should transfer and its new leader, None if balanced.

    `leads` says which node leads each group, `successors` which nodes could take over the groups of
    `node_id`, and `machines` where the nodes are, as far as that is known.

    A node gets a group if it leads two groups fewer, or if it leads one fewer and its machine two.
    So each transfer evens out the nodes, or else the machines alone, and none is undone.
    """

    def machine_of(node: int) -> str | int:
        return machines.get(node) or node

    by_node = Counter(leads.values())
    by_machine = Counter(map(machine_of, leads.values()))
    choices = []
    for gid, node_ids in successors.items():
        for successor in node_ids:
            node_gap = by_node[node_id] - by_node[successor]
            machine_gap = by_machine[machine_of(node_id)] - by_machine[machine_of(successor)]
            if node_gap >= 2 or (node_gap == 1 and machine_gap >= 2):
                # The gaps are negated, so that `min` picks the largest.
                choices.append((-node_gap, -machine_gap, successor, gid))
    if not choices:
        return None
    *_, successor, gid = min(choices)
    return gid, successor


class Leadership:
    """Transfers leadership: one group at a time for balance, or all if the node should not lead.

    The metaserver's leader has next to nothing to do and is not counted.
    """

    def __init__(
        self,
        host: ReplicaHost,
        router: Router,
        gossip: Gossip,
        links: LinkHealth,
        disk_space: DiskSpace,
        disk_speed: DiskSpeed,
        replicas: Mapping[int, Replica],
        zones: LeaderZones,
    ) -> None:
        self.leaving = False
        """Whether the node is about to stop: it transfers its groups away and accepts none."""
        self._turn = host.turn
        self._random = host.random
        self._peers = host.peers
        self._router = router
        self._gossip = gossip
        self._links = links
        self._disk_space = disk_space
        self._disk_speed = disk_speed
        self._replicas = replicas
        self._zones = zones
        self._interval_s = host.options.balance_interval_s
        self._tried: dict[int, set[int]] = {}
        """By group: replicas that were already asked to take over."""
        self._committed: dict[int, int] = {}
        """By group: the commit index when this node last looked for preferred successors."""
        self._unled: set[int] = set()
        """Groups that had no leader when the leaders were last balanced."""
        # `_due_s` is the time of the next balancing, and `_try_s` that of the next handover for any
        # other reason. At `_retry_s`, successors in better zones may be asked again.
        self._due_s = self._next_s()
        self._try_s = self._retry_s = host.turn.now_s

    def tick(self) -> None:
        """Start the transfers that are due."""
        now_s = self._turn.now_s
        self._zones.tick()
        if not self._zones.better:
            self._committed.clear()
        if self.leaving:
            self._transfer_all()
        elif self._disk_space.full:
            # The attempts are spaced out: the disk may stay full, and no other node may be able to
            # lead.
            if now_s >= self._try_s:
                self._try_s = now_s + limits.LEADS_INTERVAL_S
                self._transfer_all()
        elif self._disk_speed.warning:
            # Elections are slow on this disk, so the node does not balance leaders meanwhile.
            if now_s >= self._try_s:
                self._try_s = now_s + limits.LEADS_INTERVAL_S
                self._transfer_to_better_disks()
        elif self._links.better and now_s >= self._try_s:
            self._try_s = now_s + limits.LEADS_INTERVAL_S
            self._transfer_to_better_links()
        elif now_s >= self._try_s and self._zones.better:
            self._try_s = now_s + limits.LEADS_INTERVAL_S
            self._transfer_to_preferred()
        elif now_s >= self._due_s:
            if not self._zones.better:  # otherwise `_transfer_to_preferred` decides when to forget
                self._tried.clear()
            self._due_s = self._next_s()
            self._balance()

    def leave(self) -> None:
        """Transfer every group that this node leads, until it stops."""
        self.leaving = True
        self._gossip.announce_soon()
        self._transfer_all()

    @property
    def left(self) -> bool:
        """Whether this node leads no group that another node could lead, and knows all new leaders.

        A node that has just won an election has no successors before the others have answered it.
        Such a node must not stop yet, so this counts the candidates, and not only the successors.
        """
        now_s = self._turn.now_s
        return not any(
            self._candidates(replica) if replica.leading else not self._router.leader(gid, now_s)
            for gid, replica in self._replicas.items()
        )

    @property
    def _unfit(self) -> set[int]:
        """The nodes that would hand a group back, because of their disks or their links."""
        return self._disk_speed.slow | self._links.worse()

    def _next_s(self) -> float:
        """Return the time of the next check, with jitter."""
        return self._turn.now_s + self._interval_s * (0.5 + self._random.random())

    def _balance(self) -> None:
        """Transfer at most one group, if that evens out the leaders."""
        router = self._router
        now_s = self._turn.now_s
        leads = {gid: router.leader(gid, now_s) for gid in router.table.groups}
        leads.pop(METASERVER_GID, None)
        unled = {gid for gid, node_id in leads.items() if not node_id}
        before, self._unled = self._unled, unled
        if unled - before:
            # Groups have just lost their leaders, so wait for their elections. If they still have
            # no leader the next time, balance without them.
            return
        leads = {gid: node_id for gid, node_id in leads.items() if node_id}
        unfit = self._unfit | self._zones.worse
        successors = {
            gid: self._successors(self._replicas[gid], but=unfit)
            for gid, node_id in leads.items()
            if node_id == router.node_id and gid in self._replicas
        }
        machines = {node_id: node.machine for node_id, node in router.table.nodes.items()}
        choice = next_transfer(router.node_id, leads, successors, machines)
        if choice is not None:
            gid, node_id = choice
            self._transfer(self._replicas[gid], successors[gid][node_id])

    def _transfer_all(self) -> None:
        for replica, successor in self._handovers():
            self._try(replica, successor)

    def _transfer_to_preferred(self) -> None:
        """Transfer the groups to nodes in better zones.

        Writes wait for as long as a transfer takes to fail. So each successor is asked at most
        once in limits.ZONE_RETRY_S.
        """
        if self._turn.now_s >= self._retry_s:
            self._retry_s = self._turn.now_s + limits.ZONE_RETRY_S
            self._tried.clear()
        no_better = self._peers.keys() - self._zones.better
        for replica, successor in self._handovers(but=self._unfit | no_better):
            is_new = successor not in self._tried.get(replica.gid, ())
            if is_new and successor in self._current(replica):
                self._try(replica, successor)
        self._committed = {gid: it.raft.commit for gid, it in self._replicas.items()}

    def _transfer_to_better_disks(self) -> None:
        """Transfer the groups in which most voters have a better disk than this node."""
        speed = self._disk_speed
        no_better = {it for it in self._peers if not speed.is_better(it, speed.own_s)}
        for replica, successor in self._handovers(but=no_better):
            if speed.most_are_better(replica.members.voter_nodes, speed.own_s):
                self._transfer(replica, successor)

    def _transfer_to_better_links(self) -> None:
        """Transfer to nodes with fewer broken links, unless their disks are slow."""
        unfit = (self._peers.keys() - self._links.better) | self._disk_speed.slow
        for replica, successor in self._handovers(but=unfit):
            logger.warning(
                "group %d: this node gives up leadership, because it has no link to %s",
                replica.gid,
                ", ".join(f"node {it}" for it in sorted(self._links.broken)),
            )
            self._transfer(replica, successor)

    def _handovers(self, but: Collection[int] = ()) -> Iterator[tuple[Replica, int]]:
        """Yield the leaders here that could begin a transfer now, each with its best successor."""
        for replica in self._replicas.values():
            is_free = replica.leading and not replica.raft.transferee
            if is_free and (successors := self._successors(replica, but)):
                yield replica, next(iter(successors.values()))

    def _candidates(self, replica: Replica) -> list[PeerStatus]:
        """Return the voters that could lead instead, now or soon."""
        voters = replica.raft.conf.voters
        heard_s = self._turn.now_s - limits.LEAD_STALE_S
        candidates = []
        for status in replica.raft.status().peers:
            if status.replica_id in voters and status.state != "snapshot":
                peer = self._peers[replica.members.nodes[status.replica_id]]
                # The connections of a process that hangs stay open.
                alive = peer.connected and peer.heard_s >= heard_s
                if alive and not peer.full and not peer.leaving:
                    candidates.append(status)
        return candidates

    def _current(self, replica: Replica) -> set[int]:
        """Return the candidates that are not catching up.

        Under load, a distant follower never has the newest commit index. So it is enough that it
        has reached the one in `_committed`.
        """
        committed = self._committed.get(replica.gid, replica.raft.commit)
        return {it.replica_id for it in self._candidates(replica) if it.match_index >= committed}

    def _successors(self, replica: Replica, but: Collection[int] = ()) -> dict[int, int]:
        """Return the voters that could lead instead now, the best one first: node -> replica.

        The nodes in `but` are left out.
        """
        tried = self._tried.get(replica.gid, ())
        current = self._current(replica)
        nodes = replica.members.nodes

        def rank(status: PeerStatus) -> tuple[float, ...]:
            it = status.replica_id
            zone = self._zones.rank(nodes[it]) if it in current else inf
            # Best is a replica that was not asked yet, then an active one, then one in a better
            # zone, and then the one with the longest log.
            return it in tried, not status.active, zone, -status.match_index, it

        return {
            nodes[it.replica_id]: it.replica_id
            for it in sorted(self._candidates(replica), key=rank)
            if it.state == "replicate" and nodes[it.replica_id] not in but
        }

    def _try(self, replica: Replica, successor: int) -> None:
        """Begin a transfer, and note the successor, so that the next attempt prefers another."""
        self._tried.setdefault(replica.gid, set()).add(successor)
        self._transfer(replica, successor)

    def _transfer(self, replica: Replica, successor: int) -> None:
        try:
            replica.raft.transfer_leadership(successor)
        except NotApplied as error:
            logger.info("group %d: cannot transfer leadership: %s", replica.gid, error)
            return
        logger.info(
            "group %d: transferring leadership to replica %d on node %d",
            replica.gid,
            successor,
            replica.members.nodes[successor],
        )
        self._turn.touch(replica)
