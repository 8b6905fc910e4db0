"""The transport of clients that speak TLS.

uvloop's own takes 350 KiB for each connection, also for those that never finish their handshake,
and does not tell all that waits to be sent.
"""

from __future__ import annotations

import asyncio
import select
import socket
import ssl
from contextlib import suppress

from eraft import limits
from eraft.net.clients.connections import ClientConnection
from eraft.net.clients.socket_transport import SocketTransport
from eraft.net.ports.wrong_protocol import SHOWN_BYTES, TLS, needs_tls


class TlsSockets:
    """An epoll set of clients' sockets: uvloop does not report those that are reset."""

    def __init__(self) -> None:
        self._epoll = select.epoll()
        self._transports: dict[int, TlsTransport] = {}
        """By file descriptor."""
        asyncio.get_running_loop().add_reader(self._epoll.fileno(), self._look)

    def watch(self, fd: int, transport: TlsTransport, events: int) -> None:
        """Report these events to a transport from now on; with 0, none."""
        if not events:
            del self._transports[fd]
            self._epoll.unregister(fd)
        elif fd in self._transports:
            self._epoll.modify(fd, events)
        else:
            self._epoll.register(fd, events)
            self._transports[fd] = transport

    def close(self) -> None:
        """Watch nothing more."""
        asyncio.get_running_loop().remove_reader(self._epoll.fileno())
        self._epoll.close()

    def _look(self) -> None:
        handshakes = 0
        for fd, events in self._epoll.poll(0, limits.TLS_READY_SOCKETS):
            transport = self._transports.get(fd)
            if transport is None:
                continue  # another one's callback has ended it
            handshakes += not transport.established
            if transport.established or handshakes <= limits.CLIENTS_BEGUN_AT_ONCE:
                transport.on_ready(events)


class TlsTransport(SocketTransport):
    """The transport of one client."""

    def __init__(
        self,
        sockets: TlsSockets,
        sock: socket.socket,
        context: ssl.SSLContext,
        connection: ClientConnection,
    ) -> None:
        super().__init__(sock, connection)
        self._sockets = sockets
        self._events = 0
        """Those that the epoll set reports."""
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        self._first = b""
        """The first bytes received."""
        self.established = False
        """Whether the handshake is over."""
        self._unsent_bytes = 0
        """How much is not encrypted yet."""
        self._encrypted = b""
        """Encrypted bytes that the kernel has not taken yet."""
        self._blocked = False
        """Whether the kernel takes no more for now."""
        self._told_end = False
        self._deadline = self._loop.call_later(limits.TLS_HANDSHAKE_S, self.abort)

    def start(self) -> None:
        self._watch()

    def _watch(self) -> None:
        events = 0
        if (self._reads or self._closing) and not self._ended and not self._lost:
            events |= select.EPOLLIN
        if self._blocked and not self._lost:
            events |= select.EPOLLOUT
        if events != self._events:
            self._events = events
            self._sockets.watch(self._sock.fileno(), self, events)

    # As of asyncio.Transport

    def get_write_buffer_size(self) -> int:
        """Return how many bytes wait to be sent."""
        return self._unsent_bytes + len(self._encrypted)

    def pause_reading(self) -> None:
        """Receive nothing for now."""
        if self._reads and not self._lost:
            self._reads = False
            self._watch()

    def resume_reading(self) -> None:
        """Receive again, first what has been decrypted."""
        if not self._reads and not self._closing:
            self._reads = True
            self._watch()
            self._loop.call_soon(self._take)

    def write(self, data: bytes) -> None:
        """Send data, or buffer the rest that the kernel does not take."""
        if self._lost or not data:
            return
        self._unsent.append(memoryview(data))
        self._unsent_bytes += len(data)
        if not self._blocked:
            self._send()
        if self.get_write_buffer_size() > self._high_bytes and not self._full:
            self._full = True
            self.connection.pause_writing()

    def close(self) -> None:
        """End the connection once everything is sent."""
        if not self._closing:
            self._closing = True
            self._send()

    # From the epoll set

    def on_ready(self, events: int) -> None:
        """Receive or send. An error of the socket shows in whichever is tried."""
        if self._events & select.EPOLLIN and events & ~select.EPOLLOUT:
            self._on_readable()
        if self._events & select.EPOLLOUT and events & ~select.EPOLLIN:
            self._on_writable()

    def _on_readable(self) -> None:
        try:
            data = self._sock.recv(limits.TLS_READ_BYTES)
        except (BlockingIOError, InterruptedError):
            return
        except OSError as error:
            self._lose(error)
            return
        if self._closing:
            if data:
                self.connection.discard(len(data))
            else:
                self._end()
        elif data:
            self._first = self._first or data[:SHOWN_BYTES]
            self._incoming.write(data)
            if self.established or self._shake_hands():
                self._take()
        elif self.established:
            self._incoming.write_eof()
            self._take()
        else:
            self._lose(None)

    def _shake_hands(self) -> bool:
        """Continue the handshake; return whether it is over."""
        try:
            self._tls.do_handshake()
        except ssl.SSLWantReadError:
            self._send()
            return False
        except ssl.SSLError as error:
            if self._first[:1] == TLS:
                self._send()  # the alert that says why
            else:
                with suppress(OSError):
                    self._sock.send(needs_tls(self._first))
            self._lose(error, lingers=True)
            return False
        self.established = True
        self._deadline.cancel()
        self._send()
        if not self._lost:
            self.connection.connection_made(self.connection.transport)
        return True

    def _take(self) -> None:
        """Deliver the received input, as long as the connection takes it."""
        try:
            while self._reads and not self._closing and self._has_input:
                size_bytes = self._decrypt()
                if not size_bytes:
                    break
                self.connection.buffer_updated(size_bytes)
            if self._ended and self._reads and not self._closing and not self._told_end:
                self._told_end = True
                self.connection.eof_received()
        except ssl.SSLError as error:
            self._lose(error)
        except Exception as error:
            self.connection.close_on_error(error)
        if self._outgoing.pending:
            self._answer()

    def _answer(self) -> None:
        """Send what TLS itself answers, as to requests for new keys."""
        if not self._blocked:
            self._send()
        elif self._outgoing.pending > limits.TLS_READ_BYTES:
            self.abort()  # the client asks again and again, and does not read

    def has_input(self) -> bool:
        return self._has_input or super().has_input()

    @property
    def _has_input(self) -> bool:
        """Whether there may be something to decrypt: to try it in vain is slow."""
        ended = self._incoming.eof and not self._ended
        return bool(self._incoming.pending or self._tls.pending() or ended)

    def _decrypt(self) -> int:
        """Fill the buffer that all connections share; return how many bytes there are."""
        buffer = self.connection.get_buffer(0)
        size_bytes = 0
        try:
            while size_bytes < len(buffer) and self._has_input:
                rest = buffer[size_bytes:]
                found = self._tls.read(len(rest), rest)
                if not found:
                    self._end()
                    break
                size_bytes += found  # type: ignore[operator]
        except ssl.SSLWantReadError:
            pass
        except (ssl.SSLZeroReturnError, ssl.SSLEOFError):
            self._end()
        return size_bytes

    def _end(self) -> None:
        """Called when the client sends no more."""
        if not self._ended and not self._lost:
            self._ended = True
            self._watch()

    def _send(self) -> None:
        """Encrypt and send as much as the kernel takes."""
        try:
            while not self._lost:
                if not self._encrypted:
                    if not self._unsent and not self._outgoing.pending:
                        break
                    self._encrypt()
                sent = self._sock.send(self._encrypted)
                self._encrypted = self._encrypted[sent:]
        except (BlockingIOError, InterruptedError):
            pass
        except OSError as error:
            self._lose(error)
        if self._lost:
            return
        self._blocked = bool(self._encrypted)
        self._watch()
        if self._closing and not self._blocked:
            self._close_tls()

    def _encrypt(self) -> None:
        """Encrypt some of what is to be sent."""
        while self._unsent and self._outgoing.pending < limits.TLS_READ_BYTES:
            data = self._unsent[0]
            done = self._tls.write(data[: limits.TLS_READ_BYTES])
            self._unsent_bytes -= done
            if done < len(data):
                self._unsent[0] = data[done:]
            else:
                self._unsent.popleft()
        self._encrypted = self._outgoing.read()

    def _on_writable(self) -> None:
        self._send()
        if self._full and self.get_write_buffer_size() <= self._high_bytes // 4:
            self._full = False
            self.connection.resume_writing()

    def _close_tls(self) -> None:
        with suppress(OSError):
            self._tls.unwrap()
        with suppress(OSError):
            self._sock.send(self._outgoing.read())
        self._lose(None, lingers=True)

    def _release(self) -> None:
        self._deadline.cancel()
        self._unsent_bytes, self._encrypted, self._full = 0, b"", False
        self._watch()
