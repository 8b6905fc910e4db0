"""`eraft dev` as a process, and the pytest fixtures that run it."""

import json
import os
import signal
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from redis import Redis

from eraft.tools.cluster_client import admin
from eraft.tools.supervisor.local_cluster.free_ports import choose_base_port
from tests.cli.local import WAIT_S, eraft, wait_until
from tests.cluster.nodes import Node
from tests.tools.dev.running import dev, is_open

pytestmark = pytest.mark.slow

TESTS_OF_A_USER = """
import sys, pytest, redis

@pytest.mark.parametrize("again", range(2))
def test_counting(eraft_url, again):
    assert redis.from_url(eraft_url + "/5").incr("n") == 1
    assert {it for it in sys.modules if it.startswith("eraft.")} == {"eraft.pytest_plugin"}
"""
KILLED_TEST = """
import os, pathlib

def test_killed(eraft_url):
    pathlib.Path("url").write_text(eraft_url)
    os.kill(os.getpid(), 9)
"""


def test_it_serves_once_its_port_is_open_and_leaves_nothing_behind(tmp_path: Path) -> None:
    port = choose_base_port(1)
    with dev("--port", port, TMPDIR=str(tmp_path)) as process:
        wait_until(lambda: is_open(port) or process.poll() is not None, "the port is open")
        with admin.Connection(f"127.0.0.1:{port}") as connection:
            assert connection.call("MSET", "a", 1, "b", 2) == b"OK"
        second = eraft("dev", "--port", port)
        assert (second.returncode, "give another --port" in second.stderr) == (2, True)
        assert any(tmp_path.iterdir())
        process.send_signal(signal.SIGINT)
        first, _ = process.communicate(timeout=WAIT_S)[0].splitlines()
        assert first.startswith(f"eraft serves redis://127.0.0.1:{port}")
        assert process.returncode == 0
    assert not any(tmp_path.iterdir())


def test_a_directory_keeps_its_keys_through_a_kill(tmp_path: Path) -> None:
    for count, (number, status) in enumerate([(signal.SIGKILL, -9), (signal.SIGTERM, 0)], 1):
        with dev("--port", 0, "--dir", tmp_path / "new", "--json") as process:
            told = json.loads(process.stdout.readline())
            with Redis.from_url(told["url"], db=15) as client:
                assert client.incr("starts") == count
            assert admin.ask(told["admin"], "META", "QUERY")["nodes"]["1"]["admin"] == told["admin"]
            process.send_signal(number)
            assert process.wait(WAIT_S) == status


def test_the_directory_of_another_node_is_left_alone(tmp_path: Path) -> None:
    node = Node(tmp_path / "n1").format()
    result = eraft("dev", "--port", 0, "--dir", node.path)
    assert (result.returncode, "run it with `eraft serve`" in result.stderr) == (2, True)


@pytest.mark.ci
def test_the_server_ends_with_a_pytest_that_is_killed(tmp_path: Path) -> None:
    (tmp_path / "test_user.py").write_text(KILLED_TEST)
    result = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "eraft.pytest_plugin"],
        cwd=tmp_path,
        env=os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "TMPDIR": str(tmp_path)},
        capture_output=True,
        timeout=WAIT_S,
        check=False,
    )
    assert result.returncode == -signal.SIGKILL
    wait_until(lambda: not any(tmp_path.glob("eraft-dev-*")), "the data is removed")
    assert not is_open(int((tmp_path / "url").read_text().rpartition(":")[2]))


@pytest.mark.system
def test_each_test_of_a_user_gets_empty_databases(
    tmp_path: Path, pytestconfig: pytest.Config, monkeypatch: pytest.MonkeyPatch
) -> None:
    project = tomllib.loads((pytestconfig.rootpath / "pyproject.toml").read_text())["project"]
    (tmp_path / "test_user.py").write_text(TESTS_OF_A_USER)
    # The user's shell may be set up for a cluster, whose password is not for this node.
    (tmp_path / "password").touch(0o600)
    (tmp_path / "password").write_text("secret")
    monkeypatch.setenv("ERAFT_PASSWORD_FILE", str(tmp_path / "password"))
    result = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", project["entry-points"]["pytest11"]["eraft"]],
        cwd=tmp_path,
        env=os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "TMPDIR": str(tmp_path)},
        capture_output=True,
        text=True,
        timeout=WAIT_S,
        check=False,
    )
    assert "2 passed" in result.stdout, result.stdout
    assert not any(tmp_path.glob("eraft-dev-*"))
