"""Detection of broken links between this node and the others.

A link is broken if either of its two nodes does not hear the other one. The link to a dead node
counts as broken too, but all nodes count that one alike. So a node has a fault of its own only if
another node has fewer broken links.

`Node.tick` updates the result. `placement/leadership.py` uses it to hand groups to better connected
nodes, and `routing/` uses it to decide whether this node should serve clients.
"""

from __future__ import annotations

from math import inf

from eraft import limits
from eraft.node.peers.known import Peers
from eraft.node.turn import Turn


class LinkHealth:
    """The links of this node, compared with those that the other nodes announce."""

    def __init__(self, node_id: int, turn: Turn, peers: Peers) -> None:
        self.unreached: tuple[int, ...] = ()
        """The nodes that this one does not hear, or to which it has no connection."""
        self.broken: set[int] = set()
        """The nodes in `unreached`, and the nodes that announce that they do not reach this one."""
        self.announced_count = 0
        """The number of broken links that this node announces. A mended link still counts for
        limits.LINK_MENDED_S. When a node returns, its links come up one after the other, and the
        node whose link is first must not look better than the others.
        """
        self.better: set[int] = set()
        """The nodes that have had fewer broken links than this one for limits.LINK_COMPARED_S."""
        self._node_id = node_id
        self._turn = turn
        self._peers = peers
        self._broken_s: dict[int, float] = {}
        """By node: when its link was last broken."""
        self._better_s: dict[int, float] = {}
        """By node: since when it has had fewer broken links."""

    def hears(self, node_id: int) -> bool:
        """Return whether the announcements of a node arrive."""
        return self._turn.now_s - self._peers[node_id].heard_s <= limits.LINK_SILENT_S

    def heard(self) -> set[int]:
        """Return the nodes that this one has a connection to, and whose announcements arrive."""
        return {it for it, peer in self._peers.items() if peer.connected and self.hears(it)}

    def all_miss(self, node_id: int) -> bool:
        """Return whether all other nodes that this one hears report `node_id` as unreached.

        A node that has announced no `Reach` is left out.
        """
        told = (self._peers[it].reach for it in self.heard() - {node_id})
        return all(it is None or node_id in it.unreached for it in told)

    def worse(self) -> set[int]:
        """Return the nodes that would hand a group back to this one, because of their links."""
        return {
            node_id
            for node_id, peer in self._peers.items()
            if node_id in self.broken or (peer.reach and peer.reach.broken_links > len(self.broken))
        }

    def reaches_all_living(self) -> bool:
        """Return whether this node reaches a majority, and every node that one of those reaches."""
        # These are the announcements of the nodes with a whole link. The 1 below is this node.
        others = [peer.reach for it, peer in self._peers.items() if it not in self.broken]
        is_majority = len(others) + 1 > len(self.broken)
        return is_majority and all(it and self.broken.issubset(it.unreached) for it in others)

    def tick(self) -> None:
        """Update the broken links and the better nodes from the last announcements."""
        now_s = self._turn.now_s
        peers = self._peers
        heard = self.heard()
        self.unreached = tuple(it for it in peers if it not in heard)
        told = {it: peer.reach for it, peer in peers.items() if peer.reach is not None}
        self.broken = {*self.unreached, *(it for it in told if self._node_id in told[it].unreached)}
        self._broken_s |= dict.fromkeys(self.broken, now_s)
        mended_s = now_s - limits.LINK_MENDED_S
        self.announced_count = sum(self._broken_s.get(it, -inf) > mended_s for it in peers)
        self._better_s = {
            node_id: self._better_s.get(node_id, now_s)
            for node_id, reach in told.items()
            if node_id not in self.broken and reach.broken_links < len(self.broken)
        }
        due_s = now_s - limits.LINK_COMPARED_S
        self.better = {it for it, since_s in self._better_s.items() if since_s <= due_s}
