"""The sockets of all clients in one epoll set: reads requests and sends replies.

Only the fast path is here. Each connection and its transport have the slow path.

The queue of the I/O thread counts as a part of the kernel's send buffer: a reply in it is written,
but not acknowledged. So the thread changes nothing in the rules by which a popped job is confirmed.
"""

from __future__ import annotations

import fcntl
import os
import select
import sys
import termios
from typing import Protocol, cast

from eraft import limits
from eraft._pure.client.connection_input import ConnectionInput
from eraft._pure.client.io_thread import IoThread
from eraft._pure.wire.tls_records import RecordLayer

__all__ = ["Endpoint", "Socket", "Sockets", "count_unacknowledged"]


def count_unacknowledged(fd: int) -> int:
    """Return how many written bytes the other end has not acknowledged, also after a reset."""
    return int.from_bytes(fcntl.ioctl(fd, termios.TIOCOUTQ, bytes(4)), sys.byteorder)


class Receiver(Protocol):
    """An `Endpoint` with its slow path. Compiled code feeds `Socket.client_input` instead."""

    _unflushed: dict[Receiver, None]

    def buffer_updated(self, size_bytes: int) -> None:
        """Called when input is in the receive buffer."""

    def taken_in(self, size_bytes: int) -> None:
        """Called when `Socket.client_input` was fed, and reading may have to pause."""

    def on_input_error(self, error: Exception) -> None:
        """Called with an exception that came up while input was handled."""

    def flush(self) -> None:
        """Write the replies on the slow path; then close the connection or resume reading."""


class Transport(Protocol):
    """A `Socket` with its slow path."""

    _thread: IoThread | None

    @property
    def fd(self) -> int: ...

    @property
    def connection(self) -> Receiver: ...

    @property
    def records(self) -> RecordLayer | None: ...

    def on_end(self) -> None:
        """Called when the client sends no more."""

    def on_broken(self, error: OSError) -> None:
        """Called when the connection is broken."""

    def on_short_send(self, rest: memoryview) -> None:
        """Called with replies that `send` has counted as sent, and that have to be sent again."""

    def on_writable(self) -> None:
        """Called when the client has read something, or is gone while nothing is received."""


class Encrypted(Protocol):
    """The further method of a `Transport` that speaks TLS."""

    def on_tls_message(self) -> None:
        """Called when close_notify has come, or something that TLS itself answers."""


class Socket:
    """A client's non-blocking socket: the base of a transport, with the fast path's C fields."""

    def __init__(self, fd: int, connection: Receiver) -> None:
        self.fd = fd
        self.connection = connection
        self.client_input: ConnectionInput | None = None
        """The connection input, once the connection has started."""
        self.unsent_bytes = 0
        """Size of the replies that cannot leave, because the client does not read."""
        self.written_bytes = 0
        """How many bytes the kernel or the I/O thread has taken; with TLS, of ciphertext."""
        self.is_local = False
        """Whether it is a Unix socket, whose output no other machine has to acknowledge."""
        self._acknowledged_bytes = 0
        """The last result of `count_acknowledged`, which is still needed after the close."""
        self.splits_next = False
        """Whether the next write is to leave in two segments. Linux delays the ACK of one small
        segment, but not that of two."""
        self.records: RecordLayer | None = None
        """Set if the client speaks TLS."""
        self._closing = False
        self._lost = False
        """Whether it is closed, so that another socket may have its number."""
        self._ciphertext = b""
        """Records that the kernel has not taken yet."""
        self._plaintext_bytes = 0
        """The size of the plaintext of those records."""
        self._thread: IoThread | None = None
        self._send_number = 0
        """The number of the last send that the I/O thread got."""

    @property
    def blocked(self) -> bool:
        """Whether TLS records wait for the next call of `send`."""
        return bool(self._ciphertext)

    def is_closing(self) -> bool:
        """Return whether the connection has ended, or will."""
        return self._closing

    def has_eof(self) -> bool:
        """Return whether the kernel has the client's FIN or RST, perhaps behind other input."""
        return self._lost or self._reports(select.POLLRDHUP)

    def count_acknowledged(self) -> int:
        """Return how many of the written bytes the client's machine has."""
        self.settle()
        if not self._lost:
            missing_bytes = 0 if self.is_local else count_unacknowledged(self.fd)
            self._acknowledged_bytes = self.written_bytes - missing_bytes
        return self._acknowledged_bytes

    def _reports(self, events: int) -> bool:
        """Return whether the kernel reports one of these events of `poll`, or a broken socket."""
        poll = select.poll()
        poll.register(self.fd, events)
        return bool(poll.poll(0))

    def settle(self) -> None:
        """Complete the send that the I/O thread has, if any. This may call `on_short_send`.

        It has to precede each `send`, each decision by `unsent_bytes`, and the close.
        """
        if self._thread is not None:
            self._thread.settle(self._send_number)

    def take_back(self, data: bytes, replies: bytes, sent_bytes: int) -> None:
        """Called after a short send of the I/O thread: go on as if `send` itself had made it."""
        self.written_bytes -= len(data) - sent_bytes
        if self.records is not None:
            self._ciphertext = data[sent_bytes:]
            self._plaintext_bytes = len(replies)
            sent_bytes = 0
        cast(Transport, self).on_short_send(memoryview(replies)[sent_bytes:])

    def send(self, data: bytes | memoryview) -> int:
        """Send as much as the kernel takes; return how much that is. OSError if it is broken.

        With TLS, plaintext counts as sent once its records have left. Some of the rest may be
        encrypted already, so the next call has to give all the rest again, perhaps with more behind
        it. If there is no rest, b"" sends what TLS itself has to say.
        """
        if isinstance(data, bytes) and self._submit(data):  # a view follows a short send
            return len(data)
        if self.records is None:
            return self._write(data)
        sent_bytes = 0
        while self._ciphertext or sent_bytes < len(data) or self.records.outgoing.pending:
            if not self._ciphertext:
                batch = data[sent_bytes : sent_bytes + limits.TLS_BATCH_BYTES]
                self._ciphertext = self.records.encrypt(batch)
                self._plaintext_bytes = len(batch)
            self._ciphertext = self._ciphertext[self._write(self._ciphertext) :]
            if self._ciphertext:
                break
            sent_bytes += self._plaintext_bytes
        return sent_bytes

    def _submit(self, replies: bytes) -> bool:
        """Let the I/O thread send replies; return False if they are not for it."""
        if self._thread is None or not self._thread.takes_sends:
            return False
        if self.splits_next or self.blocked or not 0 < len(replies) <= limits.IO_THREAD_SEND_BYTES:
            return False
        data = replies if self.records is None else self.records.encrypt(replies)
        self._send_number = self._thread.submit(self.fd, data, self, replies)
        self.written_bytes += len(data)
        return True

    def _write(self, data: bytes | memoryview) -> int:
        if self.splits_next and len(data) > 1:
            self.splits_next = False
            # The rest follows only if the kernel has taken the first byte.
            return self._write(data[:1]) and 1 + self._write(data[1:])
        try:
            size_bytes = os.write(self.fd, data)
        except BlockingIOError:
            return 0
        self.written_bytes += size_bytes
        return size_bytes


class Endpoint:
    """The base of a connection, with the C fields that the fast path of `Sockets.flush` reads."""

    def __init__(self, sockets: Sockets) -> None:
        self.transport: object = None
        self.closing = False
        """Whether it ends once everything is answered."""
        self.paused = False
        """Whether nothing is read from it for now."""
        self._unflushed = sockets.unflushed

    def on_output(self: Receiver) -> None:
        """Called when replies wait: they are written at the end of this turn or the next one."""
        self._unflushed[self] = None


class Sockets:
    """The sockets of all clients; each of them is read into `buffer`.

    For TLS, that needs room for limits.TLS_BATCH_BYTES and one more record.
    """

    def __init__(self, buffer: memoryview) -> None:
        self._buffer = buffer
        self._epoll = select.epoll()
        self._sockets: dict[int, Transport] = {}
        self.unflushed: dict[Receiver, None] = {}
        """Connections with replies to write, and those that may be ready to close."""
        self.thread: IoThread | None = None

    def fileno(self) -> int:
        """Return the descriptor that is readable when `receive` has something to do."""
        return self._epoll.fileno()

    def use(self, thread: IoThread) -> None:
        """Take over an I/O thread, before the first socket is watched."""
        self.thread = thread
        self._epoll.register(thread.fileno(), select.EPOLLIN | select.EPOLLET)

    def watch(self, socket: Transport, read: bool, write: bool) -> None:
        """Wait until a socket is readable, or writable. With neither, forget the socket."""
        events = (select.EPOLLIN if read else 0) | (select.EPOLLOUT if write else 0)
        known = socket.fd in self._sockets
        if not events:
            if known:
                del self._sockets[socket.fd]
                self._epoll.unregister(socket.fd)
        elif known:
            self._epoll.modify(socket.fd, events)
        else:
            self._epoll.register(socket.fd, events)
            self._sockets[socket.fd] = socket
            socket._thread = self.thread

    def receive(self) -> None:
        """Read each socket that has something, once.

        Decryption cannot be put off as parsing can, so TLS sockets share a limit.
        """
        ready = self._epoll.poll(0, limits.SOCKETS_AT_ONCE)
        for fd, events in ready:
            if self.thread is not None and fd == self.thread.fileno():
                self.thread.settle_all()
            socket = self._sockets.get(fd)
            if socket is None:
                continue  # an earlier event of this round has closed it
            if events & ~select.EPOLLIN:  # writable or broken; a send will tell which
                socket.on_writable()
            if events & select.EPOLLIN and fd in self._sockets:
                self._receive(
                    socket, min(limits.TLS_BATCH_BYTES, limits.TLS_ROUND_BYTES // len(ready))
                )

    def _receive(self, socket: Transport, share_bytes: int) -> None:
        records = socket.records
        try:
            if records is None:
                size_bytes = received_bytes = os.readv(socket.fd, [self._buffer])
            else:
                data = b"" if records.ended else os.read(socket.fd, share_bytes)
                size_bytes = records.decrypt(data, self._buffer)
                received_bytes = len(data)
        except BlockingIOError:
            return
        except OSError as error:
            socket.on_broken(error)
            return
        if size_bytes:
            socket.connection.buffer_updated(size_bytes)
        if not received_bytes:
            socket.on_end()
        elif records is not None and (records.ended or records.outgoing.pending):
            cast(Encrypted, socket).on_tls_message()

    def flush(self) -> None:
        """Send the replies that wait; `flush` of a connection is the slow path.

        Receipts may leave work for a turn, which the caller has to schedule.
        """
        connections = list(self.unflushed)
        self.unflushed.clear()
        if self.thread is not None:
            self.thread.begin_batch(len(connections))
        for connection in connections:
            connection.flush()
        if self.thread is not None:
            self.thread.end_batch()

    def close(self) -> None:
        """End the I/O thread, and release the epoll set."""
        if self.thread is not None:
            self.thread.close()
        self._epoll.close()
