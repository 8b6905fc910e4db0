"""The Raft core with the program's own transport, as in docs/library/core.md."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.cli.local import WAIT_S
from tests.examples.cluster import EXAMPLES

pytestmark = pytest.mark.slow


def test_a_stopped_leader_restarts_from_its_disk_with_all_entries():
    command = [sys.executable, str(EXAMPLES / "transport.py")]
    result = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_S, check=True)
    lines = result.stdout.splitlines()
    assert lines[0].endswith("leads and is stopped")
    assert lines[1].endswith("leads now")
    assert lines[2:] == [f"replica {number} has one two three four" for number in (1, 2, 3)]
