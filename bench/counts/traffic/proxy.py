"""A proxy in front of a Redis, which passes on one request at a time and notes all replies to it.

So each step of a recording depends only on the steps before it, however the library's threads and
processes have raced.
"""

from __future__ import annotations

import hashlib
import itertools
import selectors
import socket
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from bench.clients import HOST
from bench.counts.replies import parse_all
from bench.counts.traffic.recording import ERROR, NULL, Step, outline
from eraft.tools.cluster_client import admin

READ_BYTES = 1 << 20
REDIS_READ_BYTES = 16 * 1024
"""Redis reads so much of a connection in one pass of its event loop."""


@dataclass(slots=True)
class _Link:
    """A client's connection, and the proxy's own connection to Redis for it."""

    number: int
    client: socket.socket
    server: socket.socket
    requests: bytes = b""
    """The beginning of the client's next command."""
    replies: bytes = b""
    """The beginning of the server's next reply."""
    blocked: Step | None = None
    """The step that waits for its reply."""


class Proxy:
    """The proxy works only in `serve`."""

    def __init__(self, redis_port: int) -> None:
        self.jobs: list[list[Step]] = [[]]
        """The steps of each job so far."""
        self.scripts: dict[bytes, bytes] = {}
        """The texts of scripts, by digest. In the steps, each call of a script is an EVALSHA."""
        self._redis_port = redis_port
        self._control = admin.Connection(f"{HOST}:{redis_port}")
        self._listener = socket.create_server((HOST, 0))
        self._selector = selectors.DefaultSelector()
        self._selector.register(self._listener, selectors.EVENT_READ)
        self._links: dict[int, _Link] = {}
        self._numbers = itertools.count()
        self.port: int = self._listener.getsockname()[1]

    def serve(self, wait_s: float) -> bool:
        """Handle one event; return False if none has come in this time."""
        events = self._selector.select(wait_s)
        if not events:
            return False
        key, _ = events[0]
        if key.fileobj is self._listener:
            self._accept()
        elif key.fileobj is key.data.client:
            self._pass_request(key.data)
        else:
            self._pass_replies()
        return True

    def begin_job(self) -> None:
        self.jobs.append([])

    def close(self) -> None:
        for link in list(self._links.values()):
            self._end(link)
        self._selector.close()
        self._listener.close()
        self._control.close()

    def _accept(self) -> None:
        client, _ = self._listener.accept()
        server = socket.create_connection((HOST, self._redis_port))
        link = _Link(next(self._numbers), client, server)
        self._links[link.number] = link
        for end in (client, server):
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._selector.register(end, selectors.EVENT_READ, link)

    def _end(self, link: _Link) -> None:
        del self._links[link.number]
        for end in (link.client, link.server):
            self._selector.unregister(end)
            end.close()

    def _pass_request(self, link: _Link) -> None:
        data = b""
        with suppress(ConnectionResetError):
            data = link.client.recv(READ_BYTES)
        if not data:
            self._end(link)
            self.jobs[-1].append(Step(link.number, [], []))
            return
        commands, link.requests = parse_all(link.requests + data)
        if not commands:
            return
        encoded = b"".join(admin.encode(*command) for command in commands)
        link.server.sendall(encoded)
        self._await_redis(len(encoded))
        step = Step(link.number, [self._by_digest(it) for it in commands], self._pass_replies())
        if all(number != link.number for number, _ in step.replies):
            link.blocked = step
        if not _only_provides_script(step):
            self.jobs[-1].append(step)

    def _await_redis(self, size_bytes: int) -> None:
        """Wait until Redis has read a request of this size, and has written the replies to it."""
        for _ in range(size_bytes // REDIS_READ_BYTES + 3):
            self._control.call("PING")

    def _pass_replies(self) -> list[tuple[int, str]]:
        """Pass on the replies that have come, and return their outlines.

        A blocking command whose time has run out is forgotten, since its library repeats it.
        """
        outlines = []
        for link in self._links.values():
            for reply in self._receive(link):
                blocked, link.blocked = link.blocked, None
                if blocked is not None and outline(reply) == NULL:
                    self.jobs = [[it for it in job if it is not blocked] for job in self.jobs]
                else:
                    outlines.append((link.number, outline(reply)))
        return outlines

    def _receive(self, link: _Link) -> list[Any]:
        try:
            data = link.server.recv(READ_BYTES, socket.MSG_DONTWAIT)
        except BlockingIOError:
            return []
        with suppress(ConnectionError):  # The next read from the client shows its end.
            link.client.sendall(data)
        replies, link.replies = parse_all(link.replies + data)
        return replies

    def _by_digest(self, command: list[bytes]) -> list[bytes]:
        """Take the text of a script out of a command."""
        if command[0].upper() == b"EVAL":
            return [b"EVALSHA", self._keep_script(command[1]), *command[2:]]
        if _loads_script(command):
            self._keep_script(command[2])
        return command

    def _keep_script(self, text: bytes) -> bytes:
        digest = hashlib.sha1(text).hexdigest().encode()
        self.scripts[digest] = text
        return digest


def _loads_script(command: list[bytes]) -> bool:
    return [word.upper() for word in command[:2]] == [b"SCRIPT", b"LOAD"]


def _only_provides_script(step: Step) -> bool:
    """Return whether a step loads a script, or finds that it has to. A replay loads them first."""
    has_failed = (step.connection, ERROR) in step.replies
    return _loads_script(step.commands[0]) or (step.script is not None and has_failed)
