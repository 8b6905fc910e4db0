"""The transport of clients without TLS: their sockets are in an epoll set of compiled code.

uvloop's transports, which all other connections have, call Python for everything that is received,
and have to be called for each reply. Here, fast-path writes and small replies need no Python.
"""

from __future__ import annotations

import socket

from eraft._impl import sockets
from eraft.net.clients.connections import ClientConnection
from eraft.net.clients.socket_transport import SocketTransport


class PlainTransport(sockets.Socket, SocketTransport):
    """The transport of one client."""

    connection: ClientConnection

    def __init__(
        self, all_sockets: sockets.Sockets, sock: socket.socket, connection: ClientConnection
    ) -> None:
        sockets.Socket.__init__(self, sock.fileno(), connection)
        SocketTransport.__init__(self, sock, connection)
        self._sockets = all_sockets

    def start(self) -> None:
        if not self._closing:
            self.connection.connection_made(self.connection.transport)
        if not self._closing:
            self.client_input = self.connection.conversation
            try:
                self._watch()
            except OSError as error:
                self.on_broken(error)

    def _watch(self) -> None:
        if self._lost:
            return  # another socket may have its number by now
        reads = self._reads and not self._ended
        self._sockets.watch(self, reads, bool(self._unsent))

    # As of asyncio.Transport

    def get_write_buffer_size(self) -> int:
        """Return how many bytes wait to be sent."""
        return self.unsent_bytes

    def pause_reading(self) -> None:
        """Receive nothing for now."""
        self._reads = False
        self._watch()

    def resume_reading(self) -> None:
        """Receive again."""
        self._reads = True
        self._watch()

    def write(self, data: bytes) -> None:
        """Send data, or buffer the rest that the kernel does not take."""
        if self._lost:
            return
        sent = 0
        if not self._unsent:
            try:
                sent = self.send(data)
            except OSError as error:
                self.on_broken(error)
                return
        if sent < len(data):
            self.keep(memoryview(data)[sent:])

    def close(self) -> None:
        """End the connection once everything is sent."""
        if not self._closing:
            self._closing = True
            if self._unsent:
                self.resume_reading()  # the client may want to write more before it reads
            else:
                self._lose(None, lingers=True)

    # From the epoll set

    def keep(self, data: memoryview) -> None:
        """Send this later, when the client has read some of what it was sent."""
        self._unsent.append(data)
        self.unsent_bytes += len(data)
        if len(self._unsent) == 1:
            self._watch()
        if self.unsent_bytes > self._high_bytes and not self._full:
            self._full = True
            self.connection.pause_writing()

    def on_writable(self) -> None:
        while self._unsent:
            data = self._unsent[0]
            try:
                sent = self.send(data)
            except OSError as error:
                self.on_broken(error)
                return
            self.unsent_bytes -= sent
            if sent < len(data):
                self._unsent[0] = data[sent:]
                break
            self._unsent.popleft()
        if not self._unsent:
            self._watch()
            if self._closing:
                self._lose(None, lingers=True)
                return
        if self._full and self.unsent_bytes <= self._high_bytes // 4:
            self._full = False
            self.connection.resume_writing()

    def on_end(self) -> None:
        self._ended = True
        self._watch()
        self.connection.eof_received()

    def on_broken(self, error: OSError) -> None:
        self._lose(error)

    def _release(self) -> None:
        self.unsent_bytes = 0
        self._sockets.watch(self, False, False)
        self.client_input = None
