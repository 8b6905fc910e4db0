"""A data group that owns all buckets, and a redis-server for the whole run."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import cache

import pytest

import eraft.node.node  # noqa: F401  declares all commands
from tests.shardkv.commands.redis_server import Connection, program_of, redis_server
from tests.shardkv.group import Group


@pytest.fixture(scope="session")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Callable[[str], Connection]]:
    """Returns the server of a version, which it starts when it is first asked for."""

    @cache
    def start(version: str) -> Connection:
        if (program := program_of(version)) is None:
            why = "" if version == "7.0" else ": ERAFT_NEWER_SERVERS, see docs/internals/testing.md"
            pytest.skip(f"redis-server {version} is not installed{why}")
        return stack.enter_context(redis_server(tmp_path_factory.mktemp("redis"), program=program))

    with ExitStack() as stack:
        yield start


@pytest.fixture(scope="session")
def redis(servers: Callable[[str], Connection]) -> Connection:
    return servers("7.0")


@pytest.fixture
def group() -> Group:
    return Group()
