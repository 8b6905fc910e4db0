"""The delays of `python -m bench.delayed`."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from bench import delayed

pytestmark = pytest.mark.system

ROOT = Path(__file__).parent.parent
DELAY_MS = 20.0
"""The tests check only that nothing is faster, which holds on a busy machine too."""


def python(*arguments: str, env: dict[str, str] | None = None) -> subprocess.CompletedProcess[str]:
    """Run another process, as none can leave its namespace or load the library later."""
    command = [sys.executable, *arguments]
    return subprocess.run(command, cwd=ROOT, env=env, capture_output=True, text=True, check=False)


needs_tun = pytest.mark.skipif(
    not os.access("/dev/net/tun", os.R_OK | os.W_OK), reason="/dev/net/tun cannot be opened"
)


@needs_tun
def test_a_round_trip_takes_its_time_in_a_network_of_its_own() -> None:
    done = python(
        "-c",
        "import os; from bench import delayed\n"
        f"with delayed.delayed_network({DELAY_MS}):\n"
        "    print(delayed.round_trip_us(), os.readlink('/proc/self/ns/net'))",
    )
    assert done.returncode == 0, done.stderr
    round_trip_us, namespace = done.stdout.split()
    assert float(round_trip_us) >= DELAY_MS * 1000
    assert namespace != os.readlink("/proc/self/ns/net")


@pytest.mark.parametrize("call", ["fsync", "fdatasync"])
def test_a_sync_takes_its_time_and_still_reports_errors(call: str, tmp_path: Path) -> None:
    done = python(
        "-c",
        "import os, time\n"
        f"file = os.open('{tmp_path}/file', os.O_CREAT | os.O_WRONLY)\n"
        "before_s = time.monotonic()\n"
        f"os.{call}(file)\n"
        "print(time.monotonic() - before_s)\n"
        "os.close(file)\n"
        f"os.{call}(file)",
        env=delayed.delayed_syncs(DELAY_MS),
    )
    assert float(done.stdout) >= DELAY_MS / 1000
    assert "Bad file descriptor" in done.stderr


@needs_tun
def test_other_arguments_go_to_the_comparison_whose_status_counts() -> None:
    done = python("-m", "bench.delayed", "--round-trip-ms", "0", "--only", "nothing")
    assert done.returncode == 2
    assert "a round trip on the idle network" in done.stdout
    assert "there is no 'nothing'" in done.stderr


@pytest.mark.parametrize("flag", ["--round-trip-ms", "--sync-ms"])
@pytest.mark.parametrize("value", ["-1", "nan", "1ms", "101"])
def test_a_delay_has_to_be_a_small_number(flag: str, value: str) -> None:
    done = python("-m", "bench.delayed", f"{flag}={value}", "--only", "nothing")
    assert done.returncode == 2
    assert f"{flag}: {value!r} is no number from 0 to 100" in done.stderr
