"""The clients of a real server for which a cut-over waits."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from eraft.tools.cluster_client import admin
from eraft.tools.importer.follow import clients
from eraft.tools.importer.source import parse
from tests.cli.local import wait_until
from tests.cluster.migration import SERVERS, call, connected, source

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif("7.0" not in SERVERS, reason="redis-server is not installed"),
]


@pytest.fixture
def redis(tmp_path: Path) -> Iterator[str]:
    with source(tmp_path / "redis") as where:
        yield where


def described(where: str, only: int | None = None) -> list[str]:
    server = parse(f"redis://{where}")
    with server.connect() as connection:
        return clients.describe(server, connection, only, 0)


def is_named(where: str, command: str, only: int | None = None) -> bool:
    return any(it.endswith(f"last command {command}") for it in described(where, only))


@pytest.mark.parametrize("command", ["BRPOP jobs 0", "LPUSH jobs 1", "PING", "INFO", "SUBSCRIBE c"])
def test_a_client_that_may_be_a_worker_or_a_producer_is_named(redis: str, command: str) -> None:
    with connected(redis, command):
        assert is_named(redis, command.split(maxsplit=1)[0])


def test_only_the_clients_of_the_database_that_moves_are_named(redis: str) -> None:
    with connected(redis, "SELECT 3", "BRPOP jobs 0"):
        assert [is_named(redis, "BRPOP", it) for it in (0, 3, None)] == [False, True, True]


def test_the_workers_of_a_replica_are_those_of_its_master(redis: str, tmp_path: Path) -> None:
    with source(tmp_path / "replica", "--replicaof", *redis.split(":")) as replica:
        with connected(redis, "BRPOP jobs 0"):
            assert is_named(replica, "BRPOP")
        call(redis, "CONFIG", "SET", "requirepass", "unknown")
        assert f"master {redis} does not tell its clients" in described(replica)[0]


def test_without_client_list_every_other_client_counts(redis: str) -> None:
    with connected(redis, "SLOWLOG GET"):
        call(redis, "ACL", "SETUSER", "default", "-client|list")
        assert "+client|list" in described(redis)[0]
    wait_until(lambda: not described(redis), "nobody else is connected")


@pytest.mark.system
@pytest.mark.parametrize("version", SERVERS)
def test_agents_sentinels_and_replicas_are_no_workers(tmp_path: Path, version: str) -> None:
    with (
        source(tmp_path / "redis", version=version) as redis,
        source(tmp_path / "replica", "--replicaof", *redis.split(":"), version=version),
        connected(redis, "MONITOR"),
        connected(redis, "LATENCY LATEST"),
        admin.Connection(redis) as agent,
    ):
        file = tmp_path / "sentinel.conf"
        lines = ("port 0", "unixsocket sentinel.sock", "set-proc-title no")
        file.write_text("\n".join((*lines, f"sentinel monitor m {redis.replace(':', ' ')} 1", "")))
        command = [SERVERS[version], file, "--sentinel"]
        with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.DEVNULL) as sentinel:
            try:
                wait_until(lambda: b"-pubsub" in call(redis, "CLIENT", "LIST"), "a sentinel is on")
                wait_until(lambda: agent.call("INFO") and not described(redis), "none is named")
            finally:
                sentinel.kill()
