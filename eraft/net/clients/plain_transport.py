"""The transport of Redis clients without TLS, whose sockets are in an epoll set of compiled code.

All other connections use uvloop's transports. Those call Python for everything that they receive,
and Python has to call them for each reply. Here, the compiled base class `sockets.Socket` handles
fast-path writes and small replies without Python.

This file has the slow cases: replies that the kernel does not take at once, flow control, and the
end of a connection. `ClientAcceptor` makes one transport for each client. `TlsTransport` extends
it.

An optional I/O thread may be sending a reply on the socket. `settle` completes that send, so it
precedes every other send and the close. With TLS, the socket is `blocked` while encrypted data
waits to be sent.
"""

from __future__ import annotations

import asyncio
import select
import socket
import struct
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from typing import cast

from eraft import limits
from eraft._impl import sockets
from eraft.net.clients.connections import ClientConnection

JOINED_BYTES = 16 * limits.KIB
"""Unsent replies are joined into one buffer up to this size, because each separate buffer takes 350
bytes besides its content."""
_RESETS_AT_CLOSE = struct.pack("ii", 1, 0)
"""The value of SO_LINGER with which the kernel drops unsent bytes."""


class PlainTransport(sockets.Socket):
    """The methods of asyncio.Transport that `RespConnection` needs, on one client's socket.

    Two flags of the base class mark the end. `_closing` is set once the connection has begun to
    close, while replies may still be sent. `_lost` is set once this object has given up the socket.
    """

    connection: ClientConnection
    """This attribute is deleted when the connection is told that the socket is closed."""

    def __init__(
        self, all_sockets: sockets.Sockets, sock: socket.socket, connection: ClientConnection
    ) -> None:
        super().__init__(sock.fileno(), connection)
        self._sockets = all_sockets
        connection.transport = cast(asyncio.Transport, self)  # it may be aborted from now on
        connection.has_input = self.has_input
        connection.has_eof = self.has_eof
        self._sock = sock
        self.is_local = sock.family == socket.AF_UNIX
        self._loop = asyncio.get_running_loop()
        self._unsent: deque[memoryview] = deque()
        """Replies that the kernel has not taken yet."""
        self._high_bytes = limits.CLIENT_OUTPUT_BYTES
        self._full = False
        """Whether the connection was told that too much waits to be sent."""
        self._reads = True
        self._ended = False
        """Whether the client sends no more."""

    def start(self) -> None:
        """Begin to serve the client."""
        if not self._closing:
            self.connection.connection_made(self.connection.transport)
        if not self._closing:
            # From now on, compiled code passes the input directly to the node's side of the
            # connection.
            self.client_input = self.connection.conversation
            try:
                self._watch()
            except OSError as error:
                self.on_broken(error)

    def _watch(self) -> None:
        """Tell the epoll set whether to wait for input, and for room to send."""
        if self._lost:
            return  # another socket may have its number by now
        reads = self._reads and not self._ended
        self._sockets.watch(self, reads, bool(self._unsent) or self.blocked)

    def has_input(self) -> bool:
        """Return whether something has come that is not received yet."""
        try:
            return bool(self._sock.recv(1, socket.MSG_PEEK))
        except OSError:
            return False

    # The methods of `ClientSocket`

    def prompt_acknowledgement(self) -> None:
        """Send the next reply in two segments, so that the client acknowledges it promptly.

        Linux delays the ACK of one small segment, but sends the ACK of two as soon as they are
        read.
        """
        self.splits_next = True

    def reset(self) -> None:
        """End the connection at once, and let the kernel send nothing more."""
        if not self._lost:
            self._sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESETS_AT_CLOSE)
            self._lose(None)

    # The methods of asyncio.Transport

    def get_extra_info(self, name: str) -> object:
        """Return the address of either end. As in Redis, both ends of a Unix socket are path:0."""
        try:
            if self.is_local:
                return self._sock.getsockname(), 0
            return self._sock.getpeername() if name == "peername" else self._sock.getsockname()
        except OSError:
            return None  # it is gone already

    def set_write_buffer_limits(self, high: int) -> None:
        """Let the connection know when more than `high` bytes wait to be sent."""
        self._high_bytes = high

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
        self.settle()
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
            self.settle()
            self._closing = True
            if self._unsent:
                self.resume_reading()  # the client may want to write more before it reads
            else:
                self._finish_when_acknowledged()

    def abort(self) -> None:
        """End the connection at once."""
        self._lose(None)

    # From the epoll set

    def keep(self, data: memoryview) -> None:
        """Send this later, when the client has read some of what it was sent."""
        unsent = self._unsent
        self.unsent_bytes += len(data)
        if not unsent:
            unsent.append(_trimmed(data))
            self._watch()
        elif len(unsent[-1]) + len(data) <= JOINED_BYTES:
            unsent[-1] = memoryview(b"".join((unsent[-1], data)))
        else:
            unsent.append(data)
        if self.unsent_bytes > self._high_bytes and not self._full:
            self._full = True
            self.connection.pause_writing()

    def on_short_send(self, rest: memoryview) -> None:
        """Keep the part of a reply that the kernel has not taken.

        Everything else waits for the next flush, because the node may be in the middle of work for
        other clients.
        """
        try:
            self.keep(rest)
        except OSError as error:
            self.connection.on_close(f"its socket cannot be watched: {error}", at_once=True)
        self.connection.on_output()

    def on_writable(self) -> None:
        """Called when the kernel has room again: send what waits."""
        self.settle()
        while self._unsent:
            data = self._unsent[0]
            try:
                sent = self.send(data)
            except OSError as error:
                self.on_broken(error)
                return
            self.unsent_bytes -= sent
            if sent < len(data):
                self._unsent[0] = _trimmed(data[sent:])
                break
            self._unsent.popleft()
        if not self._unsent:
            self.connection.on_sent()
            self._watch()
            if self._closing:
                self._finish_when_acknowledged()
                return
        # As in asyncio, the connection resumes at a quarter of the limit at which it has paused.
        if self._full and self.unsent_bytes <= self._high_bytes // 4:
            self._full = False
            self.connection.resume_writing()

    def on_end(self) -> None:
        """Called when the client sends no more."""
        self._ended = True
        self._watch()
        self.connection.eof_received()

    def on_broken(self, error: OSError) -> None:
        """Called after an error of the socket. After a reset, the last input is still executed."""
        if isinstance(error, ConnectionError) and self.client_input is not None:
            self.connection.on_reset(self._receive_rest())
        self._lose(error)

    # The end

    def _receive_rest(self) -> Iterator[bytes]:
        """Yield the input that had arrived before a reset; Linux keeps it."""
        with suppress(OSError):
            while data := self._sock.recv(limits.TLS_BATCH_BYTES):
                yield data

    def _finish_when_acknowledged(self) -> None:
        """Finish closing, but not while a popped job awaits the client's TCP acknowledgement.

        Only the open socket can tell whether the job has arrived. The job's verdict limits the
        wait. No event reports an acknowledgement, so this polls.
        """
        if self._lost:
            return
        if self.connection.awaits_acknowledgement and not self._reports(select.POLLHUP):
            self._loop.call_later(limits.TICK_S, self._finish_when_acknowledged)
        else:
            self._finish()

    def _finish(self) -> None:
        """End the connection, whose last reply is sent."""
        self._lose(None, lingers=True)

    def _lose(self, error: Exception | None, *, lingers: bool = False) -> None:
        """Close the socket. With `lingers`, let the client read its last replies first."""
        if self._lost:
            return
        # This call also takes the descriptor back from the I/O thread.
        self.count_acknowledged()
        self._lost = self._closing = True
        self._unsent.clear()
        self._release()
        if lingers and not self._ended:
            self.connection.traffic.lingering.add(self._sock)
        else:
            self._sock.close()
        self._loop.call_soon(self._report_loss, error)

    def _release(self) -> None:
        """Drop unsent output, and watch the socket no more."""
        self.unsent_bytes = 0
        self._sockets.watch(self, False, False)
        self.client_input = None

    def _report_loss(self, error: Exception | None) -> None:
        """Tell the connection that the socket is closed, and break the reference cycle with it."""
        connection = self.connection
        del self.connection
        connection.connection_lost(error)


def _trimmed(rest: memoryview) -> memoryview:
    """Return the unsent rest of a buffer, as a copy if most of the buffer is sent.

    Only the rest counts as the client's memory, but a view keeps the whole buffer.
    """
    return memoryview(bytes(rest)) if 2 * len(rest) < memoryview(rest.obj).nbytes else rest
