"""redis-py's tests of a single server pass in standalone mode, at a node that does not lead.

redis_py_suite/left_out.toml has those that fail, by reason.
"""

from __future__ import annotations

import os
import tomllib
from collections.abc import Iterator
from fnmatch import fnmatch
from pathlib import Path

import pytest

from tests.clients import redis_py_suite
from tests.cluster.nodes import standalone_follower

pytestmark = pytest.mark.downloads

SOURCE = os.environ.get("ERAFT_REDIS_PY_SOURCE")
SUBJECTS = (
    *("commands", "connection_pool", "encoding", "lock", "monitor", "pipeline", "pubsub"),
    "scripting",
)
FILES = (
    *(f"{folder}test_{subject}" for folder in ("", "test_asyncio/") for subject in SUBJECTS),
    *("test_command_parser", "test_function", "test_multiprocessing"),
)
"""The others need a later Redis, modules, a cluster, TLS or client-side caching, or use mocks."""
REASONS = tomllib.loads((redis_py_suite.HERE / "left_out.toml").read_text())


def is_left_out(name: str) -> bool:
    return any(fnmatch(name, pattern) for patterns in REASONS.values() for pattern in patterns)


@pytest.fixture(scope="module")
def address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    if not SOURCE:
        pytest.skip("ERAFT_REDIS_PY_SOURCE does not name a directory with redis-py's source")
    with standalone_follower(tmp_path_factory.mktemp("redis-py") / "cluster") as found:
        yield found


@pytest.mark.parametrize("file", FILES)
def test_a_file_of_redis_py_passes(address: str, file: str, tmp_path: Path) -> None:
    tests = redis_py_suite.failures(Path(SOURCE or ""), address, file, tmp_path / "report.xml")
    assert tests
    failed = [f"{name}: {why}" for name, why in tests.items() if why and not is_left_out(name)]
    assert not failed, "\n".join([f"{len(failed)} of {len(tests)} tests failed:", *failed])
