"""The cluster client of redis-py, connected to a simulated cluster."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest
import redis

from tests.sim.world import TICK_US, World


class _Socket:
    """A conversation with a simulated node, as a socket. Time passes while it waits for data."""

    def __init__(self, world: World, node_id: int) -> None:
        if not world.incarnation(node_id):
            raise ConnectionRefusedError
        self._world = world
        self._incarnation = world.incarnation(node_id)
        self._conversation = world.connect(node_id)
        self._timeout_s: float | None = None

    def sendall(self, data: bytes) -> None:
        self._conversation.ask(bytes(data))

    def recv(self, size_bytes: int) -> bytes:
        conversation = self._conversation
        if self._incarnation != self._world.incarnation(conversation.node_id):
            return b""
        if self._timeout_s == 0 and not conversation.received:
            raise BlockingIOError(11, "no data")
        self._world.until(lambda: bool(conversation.received))
        data = conversation.received[:size_bytes]
        conversation.received = conversation.received[size_bytes:]
        return data

    def settimeout(self, timeout_s: float | None) -> None:
        self._timeout_s = timeout_s

    def shutdown(self, _: int) -> None:
        pass

    def close(self) -> None:
        pass


def cluster_client(world: World, monkeypatch: pytest.MonkeyPatch) -> Any:
    """Return a RedisCluster with default settings, whose sockets and pauses are simulated."""

    def connect(connection: Any) -> _Socket:
        return _Socket(world, int(connection.host.rpartition(".")[2]))

    def sleep(time_s: float) -> None:
        world.tick(round(time_s * 1e6 / TICK_US))

    monkeypatch.setattr("redis.connection.Connection._connect", connect)
    monkeypatch.setattr("redis.cluster.time", SimpleNamespace(sleep=sleep, monotonic=float))
    return redis.RedisCluster("10.0.0.1", 6379, decode_responses=True)
