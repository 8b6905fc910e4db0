"""A Redis client that lets the servers run only while it waits for them."""

from __future__ import annotations

import socket
import ssl
from collections.abc import Callable
from typing import Any, TypeVar

from bench.clients import HOST
from bench.counts import replies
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

    def call(self, *command: str | bytes | int) -> Any:
        self.send(admin.encode(*command))
        return self.read()

    def read(self) -> Any:
        """Return the next reply; Refused if it is an error, or has one."""
        reply = self.read_any()
        if error := replies.find_error(reply):
            raise error
        return reply

    def read_any(self) -> Any:
        """Return the next reply, even if it is an error."""
        while True:
            try:
                reply, end = replies.parse(self._received)
            except replies.Incomplete:
                self._receive()
            else:
                self._received = self._received[end:]
                return reply

    def close(self) -> None:
        self._socket.close()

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
