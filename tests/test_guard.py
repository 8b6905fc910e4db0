"""All processes that a run of tests has started end with it."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from eraft.tools.supervisor.lifecycle import processes
from tests.cli.local import WAIT_S

pytestmark = pytest.mark.ci


ROOT = Path(__file__).resolve().parents[1]
HANGS = """
import signal
import time
from pathlib import Path
from eraft.tools.supervisor.lifecycle import processes

signal.signal(signal.SIGINT, signal.default_int_handler)  # a job in the background ignores it

def test_it_hangs():
    here = Path(__file__).parent
    pid = processes.spawn(["sleep", "600"], here / "log")
    (here / "pid.tmp").write_text(str(pid))
    (here / "pid.tmp").rename(here / "pid")
    time.sleep(600)
"""


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGINT])
def test_a_detached_process_ends_with_the_run_that_started_it(tmp_path, number):
    (tmp_path / "test_hangs.py").write_text(HANGS)
    command = [sys.executable, "-m", "pytest", "-p", "tests.conftest", "test_hangs.py"]
    environment = {**os.environ, "PYTHONPATH": str(ROOT)}
    with subprocess.Popen(command, cwd=tmp_path, env=environment, stdout=subprocess.DEVNULL) as run:
        try:
            assert processes.wait_until((tmp_path / "pid").exists, WAIT_S)
            pid = int((tmp_path / "pid").read_text())
            assert processes.state(pid, "600") == "running"
        finally:
            run.send_signal(number)
    assert processes.wait_gone(pid, WAIT_S)
