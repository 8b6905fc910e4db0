"""The fuzzer runs outside of pytest, so its targets cannot rely on `conftest.py`."""

import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow


@pytest.mark.usefixtures("compiled")
def test_both_trees_have_tiny_pages_outside_of_pytest() -> None:
    program = "from tests.fuzz.fuzz_trees import check; check(b'U|~m5 20')"
    command, root = [sys.executable, "-c", program], Path(__file__).parents[2]
    done = subprocess.run(command, cwd=root, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
