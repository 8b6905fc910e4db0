"""The acceptors of connections at the ports of a node.

`Listeners` owns the listening sockets. `NodePorts` decides what each port does with a new
connection: which protocol serves it, with which TLS context, and whether it is refused without TLS.
`Server` makes one, and passes its `accepts` to the listeners.

A node *thaws* when it runs again after its process has stood still. A *stale* client was connected
before that, so its requests may be very old.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from functools import partial
from typing import TYPE_CHECKING

from eraft.diagnosis.faults import Code, Fault
from eraft.net.clients.admin_connection import AdminConnection
from eraft.net.clients.client_acceptor import ClientAcceptor
from eraft.net.clients.connections import Traffic
from eraft.net.peers.peer_link import PeerLink, PeerLinks
from eraft.net.peers.peer_receiver import PeerReceiver, PeerReceivers
from eraft.net.ports.acceptor import Acceptor, Context, Factory, Refuse
from eraft.net.ports.exposure import is_encrypted
from eraft.net.ports.listeners import Accept
from eraft.net.ports.refusal_log import RefusalLog
from eraft.net.ports.wrong_protocol import answer, in_http, needs_tls
from eraft.net.shell import Shell
from eraft.node.monitoring.cluster_watch import Watch
from eraft.node.observers import Link
from eraft.node.peers import handshake
from eraft.node.session.session import Port

if TYPE_CHECKING:
    from eraft.net.http.web import Web
    from eraft.net.tls.certificates import Certificates

logger = logging.getLogger("eraft")

_Connections = Mapping[tuple[int, int], PeerLink | PeerReceiver]
_ONLY_TLS = Fault("this node takes only TLS", Code.TLS)


def _refuse_peer(first: bytes) -> bytes:
    return in_http(first, _ONLY_TLS) or handshake.refusal(_ONLY_TLS)


def _refuse_http(first: bytes) -> bytes:
    return answer(first, "this port takes only TLS: https://")


class NodePorts:
    """Makes the connections of peers, operators, clients, and of requests over HTTP."""

    def __init__(
        self,
        shell: Shell,
        traffic: Traffic,
        peer_links: PeerLinks,
        watch: Watch,
        certificates: Certificates | None,
        client_limit: int | None,
    ) -> None:
        """`client_limit` is None if the user's program serves the clients."""
        self._traffic = traffic
        node = shell.node
        only_tls = node.options.tls_only
        # The acceptors get functions, because the contexts change when certificates are renewed.
        peer_tls = None if certificates is None else lambda: certificates.peers
        operator_tls = None if certificates is None else lambda: certificates.operators
        refusals = RefusalLog()
        self.receivers = PeerReceivers(shell, refusals, peer_links.on_handshake)
        node.observers.describe_links = lambda: describe_links(peer_links, self.receivers)

        def acceptor(
            name: str, factory: Factory, tls: Context | None, refuse: Refuse = needs_tls
        ) -> Acceptor:
            return Acceptor(name, factory, refusals, tls, refuse if only_tls else None)

        accept_peer = self.receivers.accept
        refuse_peer = _refuse_peer if only_tls else None
        self._acceptors = {
            # `accept_peer` serves TLS connections too, as its protocol encrypts by itself.
            "peer": Acceptor("peer", accept_peer, refusals, peer_tls, refuse_peer, accept_peer),
            "admin": acceptor(
                "admin", lambda: AdminConnection(shell, traffic, watch), operator_tls
            ),
        }
        self.web: Web | None = None
        if node.address.http:
            from eraft.net.http.web import Web  # its imports take 90 ms and 5 MB

            self.web = Web(shell, watch)
            http = acceptor("http", self.web.accept, operator_tls, _refuse_http)
            self._acceptors["http"] = http
            scheme = "http" if certificates is None else "https"
            logger.info("console and metrics at %s://%s", scheme, node.address.http)
        self.accepts: dict[str, Accept] = {
            name: acceptor.accept for name, acceptor in self._acceptors.items()
        }
        """The callback for the new connections of each port."""
        self.clients: ClientAcceptor | None = None
        if client_limit is not None:
            self.clients = ClientAcceptor(shell, traffic, certificates, client_limit)
            node.service.context.settings.limit_clients(client_limit, self.clients.allow)
            self.accepts |= {"client": self.clients.accept, "client_tls": self.clients.accept_tls}
            for port in Port.SENTINEL, Port.REPLICA:
                is_tls = is_encrypted(node.options, port.value)
                accept = self.clients.accept_tls if is_tls else self.clients.accept
                self.accepts[port.value] = partial(accept, port=port)

    def on_thaw(self) -> None:
        """Called after a freeze of this node: close the peers' connections, and mark clients stale.

        That includes the clients that have no session yet. See `eraft.node.thawing`.
        """
        self.receivers.abort_all()
        for client in self._traffic.clients:
            client.is_stale = True

    def close(self) -> None:
        """End all connections that were accepted."""
        self.receivers.abort_all()
        for acceptor in self._acceptors.values():
            acceptor.close()
        self._traffic.end_all()
        if self.clients is not None:
            self.clients.close()
        self._traffic.sockets.close()
        if self.web is not None:
            self.web.close()


def describe_links(links: PeerLinks, receivers: PeerReceivers) -> list[Link]:
    """Return a link to and one from each node, for CLUSTER LINKS. Two channels count as one."""
    return _describe(links.links, outgoing=True) + _describe(receivers.known, outgoing=False)


def _describe(connections: _Connections, *, outgoing: bool) -> list[Link]:
    """Describe the main connection to or from each node, with the unsent bytes of both channels."""
    found = []
    for node_id, channel in sorted(connections):
        main = connections[node_id, channel]
        if channel == handshake.MAIN and main.opened_ms:
            bulk = connections.get((node_id, handshake.BULK))
            unsent_bytes = main.unsent_bytes + (0 if bulk is None else bulk.unsent_bytes)
            found.append(Link(node_id, outgoing, main.opened_ms, unsent_bytes))
    return found
