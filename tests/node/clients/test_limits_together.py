"""Requests near several limits at once: no node stops, no reply is lost, and no error lies."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from eraft import IMPL

pytestmark = pytest.mark.system


REACHED = (
    "a transaction has at most N bytes",
    "a transaction has at most N commands",
    "a connection watches at most",
    "string exceeds",
    "the reply exceeds N bytes; nothing",
    "the reply exceeds N bytes, the limit with a",
    "the script writes or copies too much",
    "the writes and the reply to keep",
)


@pytest.mark.parametrize("implementation", sorted({IMPL, "python"}))
def test_a_request_has_all_of_its_effect_and_its_reply_or_an_error_and_none(implementation) -> None:
    done = subprocess.run(
        [sys.executable, "-m", "tests.node.clients.near_limits", "1", "2"],
        cwd=Path(__file__).parents[3],
        env={**os.environ, "ERAFT_IMPL": implementation},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    errors = json.loads(done.stdout)
    assert errors["none"] > 300
    assert [it for it in REACHED if not any(it in error for error in errors)] == []
