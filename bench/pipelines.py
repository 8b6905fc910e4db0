"""A client for deep pipelines that uses little CPU time."""

from __future__ import annotations

import socket
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager

from bench.clients import HOST, LoadFailed
from eraft.tools.bench.load_generator import reply_end

CONNECTIONS, WINDOW = 8, 1000
REPLY_S = 120.0
ANY = b""
"""The beginning of any reply but an error. Such replies have to be parsed, which is slower."""

Window = tuple[bytes, int]
"""Encoded commands, and how many they are."""


def windows(form: bytes, keys: Sequence[object], size: int = WINDOW) -> Iterator[Window]:
    """Encode a command for each key by the template `form`. A tuple has several keys."""
    for start in range(0, len(keys), size):
        part = keys[start : start + size]
        yield b"".join([form % key for key in part]), len(part)


@contextmanager
def connected(port: int, count: int = CONNECTIONS) -> Iterator[list[socket.socket]]:
    """Open so many connections."""
    with ExitStack() as stack:
        yield [
            stack.enter_context(socket.create_connection((HOST, port), REPLY_S))
            for _ in range(count)
        ]


def send(port: int, commands: Iterable[Window], reply: bytes) -> None:
    """Send the commands over several connections, as `exchange` does."""
    with connected(port) as connections:
        exchange(connections, commands, reply)


def exchange(connections: list[socket.socket], commands: Iterable[Window], reply: bytes) -> None:
    """Send the commands. Each connection has one window on the way.

    Raises:
        LoadFailed: a reply does not begin with `reply`.
    """
    idle = deque(connections)
    busy: deque[tuple[socket.socket, int]] = deque()

    def receive_first() -> None:
        connection, count = busy.popleft()
        idle.append(connection)
        receive(connection, count, reply)

    for data, count in commands:
        if not idle:
            receive_first()
        connection = idle.popleft()
        busy.append((connection, count))
        connection.sendall(data)
    while busy:
        receive_first()


def receive(connection: socket.socket, count: int, reply: bytes) -> None:
    """Read so many replies. Values have no line breaks."""
    data = b"\r\n"
    while not data.endswith(b"\r\n") or _replies(data, reply) < count:
        part = connection.recv(1 << 18)
        data += part
        error = b"" if reply.startswith(b"-") else data.partition(b"\r\n-")[2]
        if error or not part:
            line = error.partition(b"\r\n")[0].decode() or "the connection ended"
            raise LoadFailed(f"a reply in a pipeline: {line}")


def _replies(data: bytes, reply: bytes) -> int:
    """Return the number of replies behind the line break with which the data begins."""
    if reply != ANY:
        return data.count(b"\r\n" + reply)
    count, end = 0, 2
    while end := reply_end(data, end):
        count += 1
    return count
