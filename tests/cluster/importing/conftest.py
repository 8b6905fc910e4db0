"""Fixtures: a move into an empty cluster, and a real server as its source."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.importing.moving import Moving
from tests.cluster.migration import call, source
from tests.cluster.nodes import Cluster


@pytest.fixture
def moving(standalone: Cluster, tmp_path: Path, capsys) -> Iterator[Moving]:
    made = Moving(standalone, tmp_path, capsys)
    call(made.front, "FLUSHALL")
    yield made
    standalone.repair()
    call(made.front, "FLUSHALL")
    call(made.front, "FUNCTION", "FLUSH")


@pytest.fixture
def redis(tmp_path: Path) -> Iterator[str]:
    with source(tmp_path / "redis") as where:
        call(where, "MSET", "a", "1", "b", "2")
        yield where
