"""A limited set of connections, in which a new one ends the one that has been silent longest.

The admin port, the HTTP port and the unknown peers each have such a set. If they refused
connections at their limit, a few forgotten ones could lock everybody out.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import Generic, TypeVar

from eraft.net.node_connection import NodeConnection

C = TypeVar("C", bound=NodeConnection)


class LimitedConnections(Generic[C]):
    """Accepts every connection. Above the limit, the one that was silent longest ends.

    The victim is taken from the idle connections or from the busy ones, whichever are more. So
    neither kind can keep new connections out.
    """

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._connections: dict[C, None] = {}
        """The connections, least recently active first."""

    def __iter__(self) -> Iterator[C]:
        return iter(self._connections)

    def add(self, connection: C) -> None:
        """Add a connection. The limit is enforced in the next round, so it can send first."""
        self._connections[connection] = None
        if len(self._connections) > self._limit:
            asyncio.get_running_loop().call_soon(self._enforce_limit)

    def touch(self, connection: C) -> None:
        """Note that a connection has sent something, which makes it the last one to be ended."""
        self.discard(connection)
        self._connections[connection] = None

    def discard(self, connection: C) -> None:
        """Remove a connection that has ended, or no longer counts."""
        self._connections.pop(connection, None)

    def _enforce_limit(self) -> None:
        while len(self._connections) > self._limit:
            busy = [it for it in self._connections if it.busy]
            idle = [it for it in self._connections if not it.busy]
            connection = max(idle, busy, key=len)[0]
            self.discard(connection)
            connection.abort()
