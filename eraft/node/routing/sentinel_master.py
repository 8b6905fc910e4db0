"""The master as the clients of Redis Sentinel see it: its address, and the events of a switch.

`MasterChoice` decides which node is the master. This module names it to clients, for the SENTINEL
commands, and publishes `+switch-master` to this node's subscribers when it changes.

Jedis listens at all nodes, and stays with the master of the last event. A node that is being cut
off could not take a wrong event back. So a node answers a question with its own choice at once, but
publishes a switch only when other nodes confirm it.

A partition can leave a data group on each side, and each side with a master. Neither side would
learn that the other one has died. So such a master repeats its event, as a switch to itself.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import Final

from eraft import features, limits, schema
from eraft.errors import ProtocolError
from eraft.node.routing.availability import Availability
from eraft.node.routing.master_choice import MasterChoice
from eraft.node.routing.router import Router
from eraft.node.session.session import Session
from eraft.node.turn import Turn
from eraft.types import NodeAddress, split_address

USUAL_NAME: Final = b"mymaster"


class SentinelMaster:
    """The master that this node names."""

    def __init__(
        self,
        turn: Turn,
        router: Router,
        choice: MasterChoice,
        availability: Availability,
        announce: Callable[[bytes, Callable[[Session], bytes]], None],
    ) -> None:
        """`announce` publishes a message on a channel, to the subscribers of this node alone."""
        self._announce_here = announce
        self.names: dict[bytes, None] = {}
        """The names by which clients have asked for the master, the most recent one last."""
        self._turn = turn
        self._router = router
        self._choice = choice
        self._availability = availability
        self._told: dict[int, NodeAddress] = {}
        """By node id: the last confirmed master, then those that were named to clients since."""
        self._owes_event = False
        """Whether a client has asked in vain before this node knew any master."""
        self._repeat_s = turn.now_s + limits.SENTINEL_REPEAT_S

    @property
    def quorum(self) -> int:
        """The number of nodes that a claim needs."""
        return len(self._router.table.nodes) // 2 + 1

    @property
    def shared_names(self) -> tuple[str, ...]:
        """The master's names, which this node announces to the other nodes.

        Lettuce asks only one sentinel, but listens at all. So all have to publish under its name.
        """
        names = self.names if self._router.table.protocol >= features.MASTER_NAMES else ()
        shared = []
        for name in names:
            with suppress(ProtocolError):  # the other nodes would refuse the whole announcement
                shared.append(schema.name(name.decode("latin-1"), "a master's name", minimum=1))
        return tuple(shared)

    def learn(self, names: Iterable[str]) -> None:
        """Add the names that another node has announced, as far as there is room for them."""
        for name in names:
            if len(self.names) < limits.SENTINEL_NAMES:
                self.names.setdefault(name.encode())

    def note_name(self, name: bytes) -> None:
        """Note a name under which clients expect to hear of events."""
        # This moves the name to the end, so that the least recent one is dropped first.
        self.names[name] = self.names.pop(name, None)
        if len(self.names) > limits.SENTINEL_NAMES:
            del self.names[next(iter(self.names))]

    def find(self) -> NodeAddress | None:
        """Return the master, None if this node knows none. Publish a switch that is confirmed."""
        new = self._router.table.nodes.get(self._choice.name())
        if new is None:
            return None
        # `old` is another node that clients may still take for the master.
        old = next((it for it in self._told.values() if it.node_id != new.node_id), None)
        is_news = old is not None or self._owes_event or not self._told
        if is_news and self._choice.is_confirmed(new.node_id, old.node_id if old else 0):
            if old is not None or self._owes_event:
                # A client that has asked in vain gets a switch from the master to itself.
                self._announce(old or new, new)
            self._told = {new.node_id: new}
            self._owes_event = False
        return new

    def tick(self) -> None:
        """Replace a master that is down, once a client has asked for one."""
        if not self.names:
            return
        master = self.find()
        now_s = self._turn.now_s
        is_own = master is not None and master.node_id == self._router.node_id
        has_claim = is_own and self._choice.own.claim
        if master is None or not (has_claim and self._availability.may_be_split):
            self._repeat_s = now_s + limits.SENTINEL_REPEAT_S
        elif now_s >= self._repeat_s:
            self._repeat_s = now_s + limits.SENTINEL_REPEAT_S
            self._announce(master, master)

    def find_for(self, session: Session) -> NodeAddress | None:
        """Return the master as it is named to a client."""
        master = self.find()
        if master is None:
            self._owes_event |= not self._told
            return None
        self._told[master.node_id] = master
        return self._for_client(master, session)

    def _announce(self, old: NodeAddress, new: NodeAddress) -> None:
        if old is not new:
            # node-redis listens only to these two events. So they are published at every switch,
            # even if this node has not seen the old master fail.
            self._publish(b"+sdown", partial(self._down, old, new, b""))
            quorum = b" #quorum %d/%d" % (self.quorum, self.quorum)
            self._publish(b"+odown", partial(self._down, old, new, quorum))
        self._publish(b"+switch-master", partial(self._switch, old, new))

    def _for_client(self, master: NodeAddress, session: Session) -> NodeAddress | None:
        """Return the master, or this node if only it has the client's kind of port."""
        own = self._router.table.nodes.get(self._router.node_id)
        return next((it for it in (master, own) if it and _has_port(it, session)), None)

    def _publish(self, channel: bytes, message: Callable[[bytes, Session], bytes]) -> None:
        for name in self.names:
            self._announce_here(channel, partial(message, name))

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
        if before is None or after is None or (before == after and old is not new):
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
