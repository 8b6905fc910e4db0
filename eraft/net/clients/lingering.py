"""Lingering close of clients' sockets, so that the clients can read their last replies.

If a socket is closed while data is still arriving, the kernel resets the connection. The client
then never reads the error that says why the connection ended, and sends everything again. So the
transports and `ClientAcceptor` hand such sockets to `Lingering` instead of closing them.
"""

from __future__ import annotations

import asyncio
import socket
from contextlib import suppress

from eraft import limits
from eraft._impl import sockets


class Lingering:
    """Lingering close: input is discarded until the clients close their ends, within limits."""

    def __init__(self) -> None:
        self._sockets: dict[socket.socket, tuple[asyncio.TimerHandle, int]] = {}
        """By socket: the timer that closes it, and how many more bytes may come."""

    def add(self, sock: socket.socket) -> None:
        """Take over a socket; above the limit, close the oldest."""
        loop = asyncio.get_running_loop()
        try:
            sock.shutdown(socket.SHUT_WR)
        except OSError:  # the other end is gone
            sock.close()
            return
        deadline = loop.call_later(limits.LINGER_S, self._end, sock)
        self._sockets[sock] = deadline, limits.LINGER_BYTES
        loop.add_reader(sock.fileno(), self._discard, sock)
        if len(self._sockets) > limits.LINGERING:
            self._end(next(iter(self._sockets)))

    def count_unsent(self) -> int:
        """Return how many bytes the kernel still has to deliver. A reset would discard them."""
        counts = (sockets.count_unacknowledged(it.fileno()) for it in self._sockets)
        # The kernel counts the FIN of the shutdown as one byte.
        return sum(max(it - 1, 0) for it in counts)

    def close(self) -> None:
        """Close all sockets."""
        for sock in list(self._sockets):
            self._end(sock)

    def _discard(self, sock: socket.socket) -> None:
        size_bytes = 0
        with suppress(OSError):
            size_bytes = len(sock.recv(limits.RECEIVE_BUFFER_BYTES))
        deadline, left_bytes = self._sockets[sock]
        if size_bytes and left_bytes > size_bytes:
            self._sockets[sock] = deadline, left_bytes - size_bytes
        else:
            self._end(sock)

    def _end(self, sock: socket.socket) -> None:
        deadline, _ = self._sockets.pop(sock)
        deadline.cancel()
        asyncio.get_running_loop().remove_reader(sock.fileno())
        sock.close()
