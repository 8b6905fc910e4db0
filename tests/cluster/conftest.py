"""Fixtures: a cluster that the tests of this directory share, its clients, and single nodes."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.nodes import Cluster, Node, running


@pytest.fixture(scope="package")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running(
        tmp_path_factory.mktemp("shared") / "c", "--nodes", 3, "--groups", 2, "--replicas", 3
    ) as cluster:
        yield cluster


@pytest.fixture
def cluster(shared: Cluster) -> Iterator[Cluster]:
    """The shared cluster of 3 nodes and 2 groups; all nodes run before and after the test."""
    shared.repair()
    yield shared
    shared.repair()


@pytest.fixture(scope="package")
def shared_standalone(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running(tmp_path_factory.mktemp("standalone") / "c", "--mode", "standalone") as cluster:
        yield cluster


@pytest.fixture
def standalone(shared_standalone: Cluster) -> Iterator[Cluster]:
    """Like `cluster`, in standalone mode."""
    shared_standalone.repair()
    yield shared_standalone
    shared_standalone.repair()


@pytest.fixture(params=[2, 3], ids=["resp2", "resp3"])
def client(request: pytest.FixtureRequest, cluster: Cluster) -> Iterator[Any]:
    """A cluster client of redis-py, once for each protocol. The cluster is empty."""
    with cluster.client(protocol=request.param) as client:
        client.flushall()
        yield client


@pytest.fixture
def make_node(tmp_path: Path) -> Iterator[Callable[..., Node]]:
    """A function that makes nodes, not formatted yet. They end with the test."""
    nodes: list[Node] = []

    def make(name: str = "n1", *flags: object, directory: Path = tmp_path) -> Node:
        node = Node(directory / name, *flags)
        nodes.append(node)
        return node

    yield make
    for node in nodes:
        node.end()


@pytest.fixture(scope="module")
def opened(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    """A node that owns all buckets, shared by the tests of a module."""
    node = Node(tmp_path_factory.mktemp("opened") / "n1").format()
    try:
        node.start().open()
        yield node
    finally:
        node.end()


@pytest.fixture
def node(make_node: Callable[..., Node]) -> Node:
    """A formatted node that does not run."""
    return make_node().format()
