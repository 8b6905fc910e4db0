"""The node that Sentinel's commands name as the master.

Any node could be named, as each serves all keys. The leader of database 0 saves most clients a hop.
But a node stays the master while it is up: at a switch, clients such as go-redis close their
connections and repeat the commands under way, which then take effect twice.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from eraft.databases import BUCKET_OF
from eraft.node.routing.availability import Availability
from eraft.node.routing.router import Router
from eraft.node.session.session import Session
from eraft.node.turn import Turn
from eraft.types import NodeAddress, split_address


class SentinelMaster:
    """This node's choice of the master. Other nodes may have made another one."""

    def __init__(self, turn: Turn, router: Router, availability: Availability) -> None:
        self.announce: Callable[[bytes, Callable[[Session], bytes]], None] = lambda *_: None
        """Publishes on a channel, to the subscribers of this node."""
        self.names: dict[bytes, None] = {}
        """The names by which clients have asked for it, the most recent one last."""
        self._turn = turn
        self._router = router
        self._availability = availability
        self._chosen: NodeAddress | None = None

    def find(self) -> NodeAddress | None:
        """Return the master, None if no node is up."""
        router, old = self._router, self._chosen
        nodes = router.table.nodes
        leader = router.leader(router.table.owner(BUCKET_OF[0]), self._turn.now_s)
        for node_id in (old.node_id if old else 0, leader, *sorted(nodes)):
            if node_id in nodes and self._availability.is_up(node_id):
                self._chosen = nodes[node_id]
                if old is not None and old.node_id != node_id:
                    for name in self.names:
                        switch = partial(self._switch, name, old, self._chosen)
                        self.announce(b"+switch-master", switch)
                return self._chosen
        return None

    def tick(self) -> None:
        """Replace a master that is down, once a client has been told of one."""
        if self._chosen is not None:
            self.find()

    def for_client(self, master: NodeAddress, session: Session) -> NodeAddress | None:
        """Return the master, or this node if only it has the client's kind of port."""
        own = self._router.table.nodes.get(self._router.node_id)
        return next((it for it in (master, own) if it and has_port(it, session)), None)

    def _switch(self, name: bytes, old: NodeAddress, new: NodeAddress, session: Session) -> bytes:
        """Return the message for a subscriber, empty if it has no other master to go to."""
        before, after = self.for_client(old, session), self.for_client(new, session)
        if before is None or after is None or before == after:
            return b""
        tls = session.encrypted
        return b" ".join((name, *client_address(before, tls), *client_address(after, tls)))


def has_port(node: NodeAddress, session: Session) -> bool:
    """Return whether a node takes this kind of client: nodes get TLS one after the other."""
    return bool(node.client_tls if session.encrypted else node.client)


def client_address(node: NodeAddress, encrypted: bool) -> tuple[bytes, bytes]:
    """Return host and port for a client with or without TLS."""
    host, port = split_address(node.client_tls if encrypted else node.client)
    return host.encode(), b"%d" % port
