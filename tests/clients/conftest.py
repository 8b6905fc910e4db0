"""A cluster and packages that the tests of this directory share."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.clients.library import Missing, install_packages
from tests.cluster.nodes import Cluster
from tests.shardkv.commands.redis_server import SERVER, redis_server


@pytest.fixture(scope="package")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path_factory.mktemp("clients") / "cluster")
    try:
        started = cluster.start("--nodes", 3)
        assert started.returncode == 0, started.stderr
        yield cluster
    finally:
        cluster.end()


@pytest.fixture
def cluster(shared: Cluster) -> Iterator[Cluster]:
    """The shared cluster of 3 nodes and 2 groups; all nodes run before and after the test."""
    yield shared
    shared.repair()


@pytest.fixture
def packages(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make Python's libraries importable. Skips the test if they cannot be had here."""
    try:
        monkeypatch.syspath_prepend(install_packages())
    except Missing as why:
        pytest.skip(str(why))


@pytest.fixture
def redis_url(tmp_path: Path) -> Iterator[str]:
    """The URL of a new redis-server."""
    if not SERVER:
        pytest.skip("redis-server is not installed")
    with redis_server(tmp_path, cluster=False) as connection:
        yield f"redis://127.0.0.1:{connection.port}"
