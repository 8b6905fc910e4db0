"""A cluster and packages that the tests of this directory share."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.clients.library import Missing, install_packages
from tests.cluster.nodes import Cluster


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
