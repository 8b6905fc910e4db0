"""A forked command of eraft is like one that was started."""

import os
import resource
import signal
import subprocess
from contextlib import nullcontext
from pathlib import Path

import pytest

from tests import forking
from tests.cli.local import WAIT_S, eraft
from tests.cluster.nodes import Node

pytestmark = pytest.mark.slow


def seen_from_outside(pid: int) -> dict[str, object]:
    process = Path(f"/proc/{pid}")
    status = dict(it.split(":\t", 1) for it in (process / "status").read_text().splitlines())
    return {
        "command": (process / "cmdline").read_bytes().rstrip(b"\0"),
        "directory": (process / "cwd").readlink(),
        "limits": (process / "limits").read_text(),
        "session": os.getsid(pid),
        **{name: status[name] for name in ("PPid", "SigCgt", "SigBlk", "Umask")},
    }


def is_forked(pid: int) -> bool:
    """The kernel shows the environment of the last exec: for a fork, that of the server."""
    return b"GIVEN=1" not in Path(f"/proc/{pid}/environ").read_bytes().split(b"\0")


def test_a_forked_node_looks_and_ends_like_a_started_one(tmp_path: Path) -> None:
    node, seen, forked = Node(tmp_path / "n1").format(), [], []
    before = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (1 << 40, before[1]))
    try:
        for way in (nullcontext(), forking.real_starts()):
            with way:
                node.start(env={**os.environ, "GIVEN": "1"})
            seen.append(seen_from_outside(node.process.pid))
            forked.append(is_forked(node.process.pid))
            assert node.stop(signal.SIGTERM) == 0
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, before)
        node.end()
    assert forked == [True, False]
    assert seen[0] == seen[1]


def test_a_tool_has_the_environment_the_streams_and_the_status_of_a_started_one() -> None:
    def outcome() -> tuple[int, str, str]:
        done = eraft("status", ERAFT_NODE="nowhere")
        return done.returncode, done.stdout, done.stderr

    forked = outcome()
    with forking.real_starts():
        assert outcome() == forked
    assert forked[0] == 2
    assert "nowhere" in forked[2]


def test_a_variable_that_counts_at_the_start_makes_it_a_real_one() -> None:
    variables = {**os.environ, "ERAFT_IMPL": "python"}
    version = subprocess.check_output([*forking.ERAFT, "--version"], env=variables, timeout=WAIT_S)
    assert version.endswith(b"(python)\n")
