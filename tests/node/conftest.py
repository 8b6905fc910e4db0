"""A real Redis in each mode, for `conversations.py`, and leaders without estimates."""

import subprocess
from collections.abc import Iterator

import pytest

from eraft.databases import MODES
from tests.shardkv.commands.redis_server import SERVER, redis_server
from tests.sim import zero_estimates


@pytest.fixture(scope="module", params=MODES)
def real(request, tmp_path_factory) -> Iterator[tuple[str, int]]:
    """The mode and the port."""
    if SERVER is None or b"v=7.0." not in subprocess.check_output([SERVER, "--version"]):
        pytest.skip("needs redis-server 7.0")
    mode = request.param
    with redis_server(tmp_path_factory.mktemp("redis"), cluster=mode == "cluster") as connection:
        yield mode, connection.port


@pytest.fixture(params=["estimated", "zero"])
def estimates(request, monkeypatch):
    """Runs a test twice: also with leaders that take each value for small."""
    if request.param == "zero":
        zero_estimates.force(monkeypatch.setattr)
