"""The transport of Redis clients with TLS: the handshake, and the end of a connection.

Between these two, the compiled socket encrypts and decrypts by itself, so TLS clients take the same
fast path as all others. `ClientAcceptor` makes one transport for each client.

uvloop's own TLS transport would take 350 KiB for each connection, even for one that never finishes
its handshake. It also does not report all bytes that wait to be sent.

`records` is the connection's TLS state, with buffers for its encrypted input and output. The
transport is `blocked` while encrypted output waits for the socket. `send(b"")` sends only that
output, such as the messages of the handshake.
"""

from __future__ import annotations

import asyncio
import select
import socket
import ssl
from collections.abc import Iterator
from contextlib import suppress

from eraft import limits
from eraft._impl import sockets, tls_records
from eraft.net.clients.connections import ClientConnection
from eraft.net.clients.plain_transport import PlainTransport
from eraft.net.ports.wrong_protocol import SHOWN_BYTES, TLS, needs_tls
from eraft.net.tls import TOOL_ALPN


class Handshakes:
    """The epoll set of the clients that are in their TLS handshake.

    A handshake takes much CPU time, so only a few advance in each round of the event loop.
    """

    def __init__(self) -> None:
        self._epoll = select.epoll()
        self._transports: dict[int, TlsTransport] = {}
        """By file descriptor."""
        asyncio.get_running_loop().add_reader(self._epoll.fileno(), self._look)

    def watch(self, transport: TlsTransport) -> None:
        """Wait until a transport is writable if it has unsent output, and otherwise for input."""
        events = select.EPOLLOUT if transport.blocked else select.EPOLLIN
        if transport.fd in self._transports:
            self._epoll.modify(transport.fd, events)
        else:
            self._epoll.register(transport.fd, events)
            self._transports[transport.fd] = transport

    def forget(self, transport: TlsTransport) -> None:
        """Watch a transport no more."""
        if self._transports.pop(transport.fd, None):
            self._epoll.unregister(transport.fd)

    def close(self) -> None:
        """Watch nothing more."""
        asyncio.get_running_loop().remove_reader(self._epoll.fileno())
        self._epoll.close()

    def _look(self) -> None:
        for fd, _ in self._epoll.poll(0, limits.CLIENTS_BEGUN_AT_ONCE):
            if transport := self._transports.get(fd):
                transport.shake_hands()


class TlsTransport(PlainTransport):
    """The transport of one client."""

    records: tls_records.RecordLayer

    def __init__(
        self,
        all_sockets: sockets.Sockets,
        sock: socket.socket,
        connection: ClientConnection,
        context: ssl.SSLContext,
        tools: ssl.SSLContext,
        handshakes: Handshakes,
    ) -> None:
        """`tools` takes the place of `context` if the client is one of eraft's own commands."""
        super().__init__(all_sockets, sock, connection)
        self.records = tls_records.RecordLayer(context)
        self._tools = tools
        self._handshakes = handshakes
        self._first = b""
        """The first bytes received."""
        self._deadline = self._loop.call_later(limits.TLS_HANDSHAKE_S, self.abort)

    def start(self) -> None:
        if not self._lost:
            self._handshakes.watch(self)

    def get_write_buffer_size(self) -> int:
        """Return the size of the unsent replies. The first ones are also encrypted, and count
        twice."""
        return self.unsent_bytes + min(self.unsent_bytes, limits.TLS_BATCH_BYTES)

    def shake_hands(self) -> None:
        """Continue the handshake; once it is over, serve the client."""
        try:
            is_over = not self.blocked and self._take_handshake()
            self.send(b"")
        except BlockingIOError:
            return
        except ssl.SSLError as error:
            self._refuse(error)
        except OSError as error:
            self._lose(error)
        else:
            if is_over:
                self._serve()
            else:
                self._handshakes.watch(self)

    def _take_handshake(self) -> bool:
        """Receive a part of the handshake; return whether it was the last one."""
        data = self._sock.recv(limits.TLS_READ_BYTES)
        if not data:
            raise ConnectionResetError
        # eraft's own commands identify themselves by ALPN. Python reports the ALPN offers only
        # after a certificate is chosen, so this searches the start of the ClientHello. Any client
        # may make that offer, because the context for tools grants no rights.
        if not self._first and TOOL_ALPN.encode() in data:
            self.records = tls_records.RecordLayer(self._tools)
        self._first = self._first or data[:SHOWN_BYTES]
        self.records.incoming.write(data)
        try:
            self.records.tls.do_handshake()
        except ssl.SSLWantReadError:
            return False
        return True

    def _refuse(self, error: ssl.SSLError) -> None:
        """End a failed handshake with a TLS alert, or with a plain error if there was no TLS."""
        with suppress(OSError):
            if self._first[:1] == TLS:
                self.send(b"")  # the alert that says why
            else:
                self._sock.send(needs_tls(self._first))
        self._lose(error, lingers=True)

    def _serve(self) -> None:
        """Serve the client, beginning with what has come with the end of its handshake."""
        self._deadline.cancel()
        self._handshakes.forget(self)
        super().start()
        if self._closing or not self.records.incoming.pending:
            return
        try:
            size_bytes = self.records.decrypt(b"", self.connection.get_buffer(0))
        except ssl.SSLError as error:
            self._lose(error)
            return
        if size_bytes:
            self.connection.buffer_updated(size_bytes)
        self.on_tls_message()

    def on_tls_message(self) -> None:
        """Called when the client has ended TLS, or has sent something that TLS itself answers."""
        if self._lost:
            return
        if self.records.ended:
            # The client has ended TLS. After this shutdown the socket reports the end of input as
            # it does without TLS, once the node reads on.
            with suppress(OSError):
                self._sock.shutdown(socket.SHUT_RD)
        self._answer()
        if self.records.outgoing.pending > limits.TLS_READ_BYTES:
            # The client keeps sending TLS messages that need an answer, and does not read the
            # answers.
            self.abort()

    def _answer(self) -> None:
        """Send the messages of TLS itself. If replies wait, the messages leave with those."""
        self.settle()
        if self._unsent or self._lost:
            return
        try:
            self.send(b"")
        except OSError as error:
            self.on_broken(error)
        self._watch()

    def on_writable(self) -> None:
        super().on_writable()
        self._answer()

    def _receive_rest(self) -> Iterator[bytes]:
        buffer = self.connection.get_buffer(0)
        with suppress(OSError):
            for data in super()._receive_rest():
                yield bytes(buffer[: self.records.decrypt(data, buffer)])

    def _finish(self) -> None:
        """Send TLS's close_notify if that is possible, and end the connection."""
        with suppress(OSError):
            self.records.tls.unwrap()
        with suppress(OSError):
            self.send(b"")
        super()._finish()

    def _release(self) -> None:
        self._deadline.cancel()
        self._handshakes.forget(self)
        super()._release()
