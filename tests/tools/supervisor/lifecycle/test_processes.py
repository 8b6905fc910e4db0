"""Node processes are detached, found by their id, and not confused with others."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from eraft.tools.supervisor.lifecycle import processes
from tests.cli.local import WAIT_S

pytestmark = pytest.mark.slow


SLEEPER = "import sys, time; print('up', flush=True); time.sleep(600)"


@pytest.fixture
def sleeper(tmp_path):
    """The pid of a spawned process with tmp_path as its data directory."""
    pid = processes.spawn([sys.executable, "-c", SLEEPER, str(tmp_path)], tmp_path / "log")
    try:
        assert processes.wait_until(lambda: "up" in (tmp_path / "log").read_text(), WAIT_S)
        yield pid
    finally:
        processes.send(pid, signal.SIGKILL)
        assert processes.wait_gone(pid, WAIT_S)
        os.waitpid(pid, 0)


def test_a_process_starts_with_huge_pages_and_so_only_once(tmp_path, monkeypatch):
    monkeypatch.delenv("GLIBC_TUNABLES", raising=False)
    log = tmp_path / "log"
    os.waitpid(processes.spawn(["printenv", "GLIBC_TUNABLES"], log), 0)
    assert log.read_text() == "glibc.malloc.hugetlb=1\n"


def test_a_process_is_detached(sleeper):
    stat = Path(f"/proc/{sleeper}/stat").read_text().rpartition(")")[2].split()
    group, session = int(stat[2]), int(stat[3])
    assert (group, session) == (sleeper, sleeper)
    assert Path(f"/proc/{sleeper}/fd/0").readlink() == Path("/dev/null")
    assert Path(f"/proc/{sleeper}/cwd").readlink() == Path("/")


def test_its_output_goes_to_the_log(sleeper, tmp_path):
    assert processes.log_tail(str(tmp_path / "log")) == "  up"


def test_state_follows_the_process(sleeper, tmp_path):
    def is_state(wanted: str) -> bool:
        return processes.wait_until(
            lambda: processes.state(sleeper, str(tmp_path)) == wanted, WAIT_S
        )

    assert is_state("running")
    processes.send(sleeper, signal.SIGSTOP)
    assert is_state("paused")
    processes.send(sleeper, signal.SIGCONT)
    assert is_state("running")
    processes.send(sleeper, signal.SIGKILL)
    assert processes.wait_gone(sleeper, WAIT_S)
    assert processes.state(sleeper, str(tmp_path)) == "stopped"  # it is a zombie


def test_a_process_runs_as_soon_as_it_is_spawned(tmp_path):
    """A new process has no arguments for a moment, but it does not count as stopped."""
    for _ in range(50):
        pid = processes.spawn(["sleep", "60"], tmp_path / "log")
        try:
            assert processes.state(pid, "60") == "running"
        finally:
            processes.send(pid, signal.SIGKILL)
            os.waitpid(pid, 0)


def test_another_program_with_the_same_id_is_not_the_node(sleeper, tmp_path):
    assert processes.state(sleeper, str(tmp_path / "other")) == "stopped"
    assert processes.state(None, str(tmp_path)) == "stopped"


def test_waiting_ends_after_the_timeout(sleeper):
    assert not processes.wait_gone(sleeper, 0.01)
    assert not processes.wait_until(lambda: False, 0.01)


def test_a_process_that_is_gone_is_no_error():
    process = subprocess.Popen([sys.executable, "-c", ""])
    process.wait()
    processes.send(process.pid, signal.SIGTERM)
    assert processes.wait_gone(process.pid, WAIT_S)


def test_the_tail_of_a_missing_log_says_so(tmp_path):
    assert "No such file" in processes.log_tail(str(tmp_path / "absent"))
    (tmp_path / "empty").touch()
    assert "empty" in processes.log_tail(str(tmp_path / "empty"))
    (tmp_path / "long").write_text("".join(f"line {n}\n" for n in range(5000)))
    tail = processes.log_tail(str(tmp_path / "long")).splitlines()
    assert tail == [f"  line {n}" for n in range(5000 - processes.LOG_TAIL_LINES, 5000)]
