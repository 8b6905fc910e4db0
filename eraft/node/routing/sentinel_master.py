"""The master as Sentinel's clients are told of it: its address, and the events of a switch."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from eraft.node.routing.master_choice import MasterChoice
from eraft.node.routing.router import Router
from eraft.node.session.session import Session
from eraft.types import NodeAddress, split_address


class SentinelMaster:
    """The master that this node names."""

    def __init__(self, router: Router, choice: MasterChoice) -> None:
        self.announce: Callable[[bytes, Callable[[Session], bytes]], None] = lambda *_: None
        """Publishes on a channel, to the subscribers of this node."""
        self.names: dict[bytes, None] = {}
        """The names by which clients have asked for it, the most recent one last."""
        self._router = router
        self._choice = choice
        self._chosen: NodeAddress | None = None

    def find(self) -> NodeAddress | None:
        """Return the master, None if no node is up."""
        old, new = self._chosen, self._router.table.nodes.get(self._choice.name())
        self._chosen = new or old
        if old is not None and new is not None and old.node_id != new.node_id:
            for name in self.names:
                self.announce(b"+switch-master", partial(self._switch, name, old, new))
        return new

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
