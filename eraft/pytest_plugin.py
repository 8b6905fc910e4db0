"""The pytest fixtures `eraft_server` and `eraft_url`, which run `eraft dev`.

pytest loads this plugin in every project that has eraft installed, so it imports nothing of eraft.
"""

import json
import os
import select
import subprocess
import sys
from collections.abc import Iterator
from typing import Final

import pytest

_NO_LOGIN: Final = ("--user=", "--password-file=")
"""The shell's variables may name the password of a cluster, which the node would adopt."""
_COMMAND: Final = (sys.executable, "-P", "-m", "eraft", *_NO_LOGIN, "dev", "--port", "0", "--json")
_WAIT_S: Final = 60.0
"""The maximum time to wait for the node's start, for its stop, and for a FLUSHALL."""


@pytest.fixture(scope="session")
def eraft_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The URL of an eraft node that all tests share, such as redis://127.0.0.1:40000."""
    log = tmp_path_factory.mktemp("eraft") / "log"
    # With `--parent`, the node ends by itself if pytest is killed and cannot stop it.
    command = [*_COMMAND, "--parent", str(os.getpid())]
    with (
        log.open("wb") as errors,
        subprocess.Popen(command, stdout=subprocess.PIPE, stderr=errors) as process,
    ):
        try:
            assert process.stdout is not None
            readable, _, _ = select.select([process.stdout], [], [], _WAIT_S)
            line = readable[0].readline() if readable else b""
            if not line:
                pytest.fail(f"`eraft dev` does not serve:\n{log.read_text()}", pytrace=False)
            yield json.loads(line)["url"]
        finally:
            _stop(process)


@pytest.fixture
def eraft_url(eraft_server: str) -> str:
    """The URL of `eraft_server`, whose databases are emptied before the test."""
    import redis

    with redis.Redis.from_url(eraft_server, socket_timeout=_WAIT_S) as client:
        client.flushall()
    return eraft_server


def _stop(process: subprocess.Popen[bytes]) -> None:
    process.terminate()
    try:
        process.wait(_WAIT_S)
    finally:
        process.kill()
