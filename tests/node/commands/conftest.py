"""A real redis-server, whose replies are compared with those of a node."""

from __future__ import annotations

import socket
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.cli.local import WAIT_S
from tests.shardkv.commands.redis_server import SERVER, redis_server
from tests.sim.conversation import encoded


class RealRedis:
    """One connection to a real redis-server."""

    def __init__(self, port: int) -> None:
        self._socket = socket.create_connection(("127.0.0.1", port), timeout=WAIT_S)

    def ask(self, args: list[bytes]) -> bytes:
        """Return the raw reply, whose end the reply to an ECHO marks."""
        marker = b"$6\r\nend-42\r\n"
        self._socket.sendall(encoded(*args) + encoded(b"ECHO", b"end-42"))
        reply = b""
        while not reply.endswith(marker):
            data = self._socket.recv(1 << 20)
            assert data, f"no reply to {args}"
            reply += data
        return reply.removesuffix(marker)

    def close(self) -> None:
        self._socket.close()


def _serve(directory: Path, *, cluster: bool) -> Iterator[int]:
    if SERVER is None or b"v=7.0." not in subprocess.check_output([SERVER, "--version"]):
        pytest.skip("needs redis-server 7.0")
    with redis_server(directory, cluster=cluster) as connection:
        yield connection.port


@pytest.fixture(scope="module")
def redis_port(tmp_path_factory: pytest.TempPathFactory) -> Iterator[int]:
    """The port of a redis-server 7.0 in cluster mode."""
    yield from _serve(tmp_path_factory.mktemp("redis"), cluster=True)


@pytest.fixture
def standalone_port(tmp_path: Path) -> Iterator[int]:
    """The port of a new redis-server 7.0 without cluster support."""
    yield from _serve(tmp_path, cluster=False)


@pytest.fixture
def redis(redis_port: int) -> Iterator[RealRedis]:
    """A new connection to the redis-server."""
    with closing(RealRedis(redis_port)) as connection:
        yield connection
