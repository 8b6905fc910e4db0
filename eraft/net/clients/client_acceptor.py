"""The acceptor of Redis clients, with and without TLS.

`Listeners` passes it each new socket of a client port. It enforces the limit of connections, and
makes a `ClientConnection` and a transport for the socket. It also registers the epoll set of all
clients with the event loop, which then calls `Shell.take_requests`.

A *stranger* is a client that came to the sentinel port while that port needed no login.
"""

from __future__ import annotations

import asyncio
import socket
from collections import deque
from contextlib import suppress
from typing import TYPE_CHECKING

from eraft import limits
from eraft.net.clients.connections import ClientConnection, Traffic
from eraft.net.clients.plain_transport import PlainTransport
from eraft.net.clients.tls_transport import Handshakes, TlsTransport
from eraft.net.shell import Shell
from eraft.node.session.session import Port

if TYPE_CHECKING:
    from eraft.net.tls.certificates import Certificates


class ClientAcceptor:
    """Accepts clients up to a limit.

    If many connect at once, only a few are started in each round of the event loop, so that the
    connected clients are still served.
    """

    def __init__(
        self, shell: Shell, traffic: Traffic, certificates: Certificates | None, limit: int
    ) -> None:
        self._shell = shell
        self._traffic = traffic
        self._certificates = certificates
        self.limit = limit
        """How many clients may be connected."""
        self._accepted: deque[PlainTransport] = deque()
        """Accepted connections that are not served yet."""
        self._handshakes = Handshakes()
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(traffic.sockets.fileno(), shell.take_requests)

    def accept(self, sock: socket.socket, port: Port = Port.CLIENT) -> None:
        """Serve a client without TLS."""
        if self._admits(sock):
            connection = ClientConnection(self._shell, self._traffic, port=port)
            self._add(connection, PlainTransport(self._traffic.sockets, sock, connection), port)

    def accept_tls(self, sock: socket.socket, port: Port = Port.CLIENT) -> None:
        """Serve a client with TLS."""
        if self._admits(sock):
            assert self._certificates is not None, "there is no such port without them"
            connection = ClientConnection(self._shell, self._traffic, encrypted=True, port=port)
            context = self._certificates.clients
            # eraft's own commands get another context, because they know only the cluster's CA.
            tools = self._certificates.tools
            sockets = self._traffic.sockets
            transport = TlsTransport(sockets, sock, connection, context, tools, self._handshakes)
            self._add(connection, transport, port)

    def allow(self, count: int) -> None:
        """Let so many clients be connected from now on; those that are connected stay."""
        self.limit = count

    def _admits(self, sock: socket.socket) -> bool:
        """Return whether one more client fits; if not, refuse it."""
        if len(self._traffic.clients) < self.limit:
            return True
        self._shell.node.counters["connections_refused"] += 1
        with suppress(OSError):
            sock.send(b"-ERR max number of clients reached\r\n")
        # Closing the socket at once could reset the connection before the client reads the error.
        self._traffic.lingering.add(sock)
        return False

    def _add(self, connection: ClientConnection, transport: PlainTransport, port: Port) -> None:
        self._traffic.clients[connection] = None
        if port is Port.SENTINEL and self._shell.node.authenticator.waives_login:
            self._add_stranger(connection)
        self._accepted.append(transport)
        # If other connections wait already, `_start_some` is scheduled already.
        if len(self._accepted) == 1:
            self._loop.call_soon(self._start_some)

    def _add_stranger(self, connection: ClientConnection) -> None:
        """Keep strangers to their share of the connections.

        The oldest one is closed, unless it has logged in by now. To refuse the new connection
        instead would also keep out clients that want to log in.
        """
        strangers = self._traffic.strangers
        while strangers and len(strangers) >= self.limit * limits.STRANGER_SHARE:
            oldest = next(iter(strangers))
            del strangers[oldest]
            if not oldest.open or oldest.conversation.session.account is None:
                self._shell.node.counters["strangers_evicted"] += 1
                oldest.abort()
        strangers[connection] = None

    def _start_some(self) -> None:
        try:
            for _ in range(min(len(self._accepted), limits.CLIENTS_BEGUN_AT_ONCE)):
                self._accepted.popleft().start()
        finally:
            # An error concerns one client. The others, and all later ones, must still be started.
            if self._accepted:
                self._loop.call_soon(self._start_some)

    def close(self) -> None:
        """Accept and receive nothing more."""
        self._handshakes.close()
        self._loop.remove_reader(self._traffic.sockets.fileno())
