"""A Redis client that lets the servers run only while it waits for them."""

from __future__ import annotations

import socket
import ssl
from collections.abc import Callable
from typing import Any, TypeVar

from bench.clients import HOST
from bench.counts.lock_step import LockStep
from eraft.tools.cluster_client import admin

T = TypeVar("T")

REPLY_NS = 20 * 10**9
READ_BYTES = 1 << 16


class Client:
    """A connection. All that clients send before one of them reads arrives in the same pass."""

    def __init__(self, lock_step: LockStep, port: int, tls: ssl.SSLContext | None = None) -> None:
        self._lock_step = lock_step
        self._received = b""
        self._socket = socket.create_connection((HOST, port))
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket.setblocking(False)
        if tls:
            self._socket = tls.wrap_socket(
                self._socket, server_hostname=HOST, do_handshake_on_connect=False
            )
            self._complete(self._socket.do_handshake)

    def send(self, data: bytes) -> None:
        self._socket.sendall(data)

    def call(self, *command: str | int) -> Any:
        self.send(admin.encode(*command))
        return self.read()

    def read(self) -> Any:
        """Return the next reply; Refused if it is an error, or has one."""
        while b"\r\n" not in self._received:
            self._receive()
        line = self._take(self._received.index(b"\r\n"))
        match line[:1], line[1:]:
            case b"-", text:
                raise admin.Refused(text.decode())
            case b"$" | b"*", b"-1":
                return None
            case b"$", size:
                return self._take(int(size))
            case b"*", count:
                return [self.read() for _ in range(int(count))]
        return line[1:]

    def close(self) -> None:
        self._socket.close()

    def _take(self, size: int) -> bytes:
        while len(self._received) < size + 2:
            self._receive()
        taken, self._received = self._received[:size], self._received[size + 2 :]
        return taken

    def _receive(self) -> None:
        data = self._complete(lambda: self._socket.recv(READ_BYTES))
        if not data:
            raise admin.Unreachable("the server has closed the connection")
        self._received += data
        # A node asks whether a job has arrived, and a delayed ACK would go by real time.
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)

    def _complete(self, attempt: Callable[[], T]) -> T:
        deadline_ns = self._lock_step.now_ns + REPLY_NS
        while self._lock_step.now_ns < deadline_ns:
            try:
                return attempt()
            except (BlockingIOError, ssl.SSLWantReadError):
                self._lock_step.run_round()
        raise admin.Unreachable("the server does not reply")
