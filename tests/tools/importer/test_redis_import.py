"""Nodes of a Redis Cluster that do not tell where they can be reached."""

from collections.abc import Iterator
from typing import Any

import pytest

from eraft.tools.failures import CommandFailed
from eraft.tools.importer import redis_import
from eraft.tools.importer import source as sources
from eraft.tools.importer.destination import Destination
from tests.shardkv.commands.redis_server import SERVER, Connection, redis_server
from tests.tools.backup.target import Target

NOWHERE = b"127.0.0.99"
"""An address of this machine at which nothing listens."""

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(SERVER is None, reason="redis-server is not installed"),
]


@pytest.fixture(scope="module")
def source(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Connection]:
    with redis_server(tmp_path_factory.mktemp("redis")) as server:
        assert server.execute(b"SET", b"a", b"b") == b"OK"
        yield server


def copied(source: Connection) -> list[bytes]:
    kept: Any = Target()
    redis_import.copy(
        sources.parse(f"redis://127.0.0.1:{source.port}"), Destination(kept, "cluster")
    )
    keys: list[bytes] = list(kept.execute("KEYS", "*"))
    return keys


def configure(source: Connection, name: str, value: bytes) -> None:
    assert source.execute(b"CONFIG", b"SET", name.encode(), value) == b"OK"


@pytest.mark.parametrize("kind", [b"ip", b"unknown-endpoint", b"hostname"])
@pytest.mark.parametrize("announced", [b"", NOWHERE, b"::1"])
def test_a_node_that_hides_its_address_is_reached_where_it_was_asked(source, kind, announced):
    configure(source, "cluster-preferred-endpoint-type", kind)
    configure(source, "cluster-announce-ip", announced)
    assert copied(source) == [b"a"]


def test_no_other_node_is_taken_for_the_one_that_is_meant(source):
    master = sources.Master("a" * 40, (f"127.0.0.1:{source.port}",))
    with pytest.raises(CommandFailed, match="another node answers"):
        sources.connect(master, sources.parse(f"redis://127.0.0.1:{source.port}"))


@pytest.mark.ci
def test_a_node_that_cannot_be_reached_is_named(source):
    configure(source, "cluster-preferred-endpoint-type", b"ip")
    configure(source, "cluster-announce-ip", NOWHERE)
    configure(source, "cluster-announce-port", b"1")
    with pytest.raises(CommandFailed, match=r"names 127\.0\.0\.99:1 as one of its nodes"):
        copied(source)
