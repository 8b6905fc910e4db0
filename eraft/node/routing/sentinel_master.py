"""The master as Sentinel's clients are told of it: its address, and the events of a switch."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import Final

from eraft import features, limits, schema
from eraft.errors import ProtocolError
from eraft.node.routing.master_choice import MasterChoice
from eraft.node.routing.router import Router
from eraft.node.session.session import Session
from eraft.types import NodeAddress, split_address

USUAL_NAME: Final = b"mymaster"


class SentinelMaster:
    """The master that this node names."""

    def __init__(self, router: Router, choice: MasterChoice) -> None:
        self.announcers: list[Callable[[bytes, Callable[[Session], bytes]], None]] = []
        """Each publishes on a channel, to some subscribers of this node."""
        self.names: dict[bytes, None] = {}
        """The names by which clients have asked for it, the most recent one last."""
        self._router = router
        self._choice = choice
        self._chosen: NodeAddress | None = None

    @property
    def quorum(self) -> int:
        """The number of nodes that a claim needs."""
        return len(self._router.table.nodes) // 2 + 1

    @property
    def shared_names(self) -> tuple[str, ...]:
        """The names for the other nodes. Lettuce listens at all sentinels, but asks only one."""
        names = self.names if self._router.table.protocol >= features.MASTER_NAMES else ()
        shared = []
        for name in names:
            with suppress(ProtocolError):  # the other nodes would refuse the whole announcement
                shared.append(schema.name(name.decode("latin-1"), "a master's name", minimum=1))
        return tuple(shared)

    def learn(self, names: Iterable[str]) -> None:
        """Take the names of another node, as far as they displace none."""
        for name in names:
            if len(self.names) < limits.SENTINEL_NAMES:
                self.names.setdefault(name.encode())

    def note_name(self, name: bytes) -> None:
        """Note a name under which clients expect to hear of events."""
        self.names[name] = self.names.pop(name, None)
        if len(self.names) > limits.SENTINEL_NAMES:
            del self.names[next(iter(self.names))]

    def find(self) -> NodeAddress | None:
        """Return the master, None if this node knows none."""
        old, new = self._chosen, self._router.table.nodes.get(self._choice.name())
        self._chosen = new or old
        if old is not None and new is not None and old.node_id != new.node_id:
            # Also if the claim of the next master is the first sign: node-redis hears only these.
            self._publish(b"+sdown", partial(self._down, old, new, b""))
            quorum = b" #quorum %d/%d" % (self.quorum, self.quorum)
            self._publish(b"+odown", partial(self._down, old, new, quorum))
            self._publish(b"+switch-master", partial(self._switch, old, new))
        return new

    def tick(self) -> None:
        """Replace a master that is down, once a client has asked for one."""
        if self.names:
            self.find()

    def find_for(self, session: Session) -> NodeAddress | None:
        """Return the master as it is named to a client."""
        master = self.find()
        return master and self._for_client(master, session)

    def _for_client(self, master: NodeAddress, session: Session) -> NodeAddress | None:
        """Return the master, or this node if only it has the client's kind of port."""
        own = self._router.table.nodes.get(self._router.node_id)
        return next((it for it in (master, own) if it and _has_port(it, session)), None)

    def _publish(self, channel: bytes, message: Callable[[bytes, Session], bytes]) -> None:
        for name in self.names:
            for announce in self.announcers:
                announce(channel, partial(message, name))

    def _down(
        self, old: NodeAddress, new: NodeAddress, suffix: bytes, name: bytes, session: Session
    ) -> bytes:
        """Return the message that the master is down, for a subscriber that hears of the switch."""
        if not _has_port(old, session) or not self._switch(old, new, name, session):
            return b""
        return b" ".join((b"master", name, *client_address(old, session.encrypted))) + suffix

    def _switch(self, old: NodeAddress, new: NodeAddress, name: bytes, session: Session) -> bytes:
        """Return the message for a subscriber, empty if it has no other master to go to."""
        before, after = self._for_client(old, session), self._for_client(new, session)
        if before is None or after is None or before == after:
            return b""
        tls = session.encrypted
        return b" ".join((name, *client_address(before, tls), *client_address(after, tls)))


def _has_port(node: NodeAddress, session: Session) -> bool:
    """Return whether a node takes this kind of client: nodes get TLS one after the other."""
    return bool(node.client_tls if session.encrypted else node.client)


def client_address(node: NodeAddress, encrypted: bool) -> tuple[bytes, bytes]:
    """Return host and port for a client with or without TLS."""
    host, port = split_address(node.client_tls if encrypted else node.client)
    return host.encode(), b"%d" % port
