"""Fixtures: a real redis-server for the tests of a module, and more time for scripts."""

from collections.abc import Iterator

import pytest

from eraft import limits
from tests.shardkv.commands.redis_server import SERVER, Connection, redis_server


@pytest.fixture(scope="module")
def redis(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Connection]:
    if SERVER is None:
        pytest.skip("redis-server is not installed")
    with redis_server(tmp_path_factory.mktemp("redis")) as connection:
        yield connection


@pytest.fixture
def ample_time(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep the limit on CPU time from stopping a script on a slow machine, or under a sanitizer."""
    monkeypatch.setattr(limits, "SCRIPT_TIME_S", 10)
