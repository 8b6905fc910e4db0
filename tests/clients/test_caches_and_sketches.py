"""Libraries that cache, or use HyperLogLog, large bitmaps and geo, through a leader's death."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.clients.library import HERE, Missing, build_go, build_java, install_packages
from tests.cluster.nodes import running

pytestmark = pytest.mark.downloads

RUN_S = 180.0


def build_pottery() -> list[str]:
    path = os.pathsep.join([install_packages("pottery_libraries"), *sys.path])
    return ["env", f"PYTHONPATH={path}", sys.executable, str(HERE / "applications/pottery_app.py")]


PROGRAMS = {
    "rueidis": lambda: build_go("rueidis"),
    "redisson": lambda: build_java("redisson"),
    "pottery": build_pottery,
}


@pytest.mark.parametrize("name", PROGRAMS)
def test_a_library_goes_on_when_the_leader_dies(tmp_path: Path, name: str) -> None:
    try:
        command = PROGRAMS[name]()
    except Missing as why:
        pytest.skip(str(why))
    log, pipe = tmp_path / "errors", subprocess.PIPE
    with running(tmp_path / "c", "--nodes", 3, "--groups", 1, "--mode", "standalone") as cluster:
        leader = cluster.wait_for_leader(1)
        address = cluster.node("n2" if leader == "n1" else "n1")["client"]
        with (
            log.open("w") as errors,
            subprocess.Popen(
                [*command, address], stdin=pipe, stdout=pipe, stderr=errors
            ) as program,
        ):
            try:
                assert program.stdout.readline() == b"ready\n", log.read_text()
                cluster.do("kill", leader)
                program.communicate(b"\n", RUN_S)
            finally:
                program.kill()
    assert program.returncode == 0, log.read_text()
