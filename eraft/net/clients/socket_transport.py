"""The base of the transports of clients, with TLS and without."""

from __future__ import annotations

import asyncio
import socket
from abc import abstractmethod
from collections import deque
from typing import cast

from eraft import limits
from eraft.net.clients.connections import ClientConnection


class SocketTransport:
    """The methods of asyncio.Transport that `RespConnection` needs, on a client's socket."""

    def __init__(self, sock: socket.socket, connection: ClientConnection) -> None:
        self.connection = connection
        """Deleted once it knows that the socket is closed."""
        connection.transport = cast(asyncio.Transport, self)  # it may be aborted from now on
        connection.has_input = self.has_input
        self._sock = sock
        self._loop = asyncio.get_running_loop()
        self._unsent: deque[memoryview] = deque()
        """Replies that the kernel has not taken yet."""
        self._high_bytes = limits.CLIENT_OUTPUT_BYTES
        self._full = False
        """Whether the connection was told that too much waits to be sent."""
        self._reads = True
        self._ended = False
        """Whether the client sends no more."""
        self._closing = False
        self._lost = False

    @abstractmethod
    def start(self) -> None:
        """Begin to serve the client."""

    def get_extra_info(self, name: str) -> object:
        """Return the address of either end."""
        try:
            return self._sock.getpeername() if name == "peername" else self._sock.getsockname()
        except OSError:
            return None  # it is gone already

    def set_write_buffer_limits(self, high: int) -> None:
        """Let the connection know when more than `high` bytes wait to be sent."""
        self._high_bytes = high

    def is_closing(self) -> bool:
        """Return whether the connection has ended, or will."""
        return self._closing

    def has_input(self) -> bool:
        """Return whether something has come that is not received yet."""
        try:
            return bool(self._sock.recv(1, socket.MSG_PEEK))
        except OSError:
            return False

    def abort(self) -> None:
        """End the connection at once."""
        self._lose(None)

    def _lose(self, error: Exception | None, *, lingers: bool = False) -> None:
        """Close the socket, with `lingers` only after the client has read its last replies."""
        if self._lost:
            return
        self._lost = self._closing = True
        self._unsent.clear()
        self._release()
        if lingers and not self._ended:
            self.connection.traffic.lingering.add(self._sock)
        else:
            self._sock.close()
        self._loop.call_soon(self._report_loss, error)

    @abstractmethod
    def _release(self) -> None:
        """Drop unsent output, and watch the socket no more."""

    def _report_loss(self, error: Exception | None) -> None:
        connection = self.connection
        del self.connection
        connection.connection_lost(error)
