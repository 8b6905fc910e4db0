"""An interrupted installation of a client library does not harm later runs."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.cli.local import WAIT_S

pytestmark = pytest.mark.slow


ROOT = Path(__file__).parents[2]
INSTALLER = """#!/bin/sh
# Stands in for npm, go and pip: writes the first half, runs $INTERRUPTION, writes the second half.
[ "$1" = mod ] && exit
target=node_modules
while [ $# -gt 0 ]; do
    case $1 in -o | --target) target=$2 ;; esac
    shift
done
mkdir -p "$target" && touch "$target/first"
eval "$INTERRUPTION"
touch "$target/second"
"""
CALLS = {
    "npm": "Path(library.build('ioredis')[1]).with_name('node_modules')",
    "go": "library.build('go-redis')[0]",
    "pip": "library.install_packages()",
}


def install(tool: str, directory: Path, interruption: str) -> subprocess.CompletedProcess[str]:
    """Install with a fake tool, in a process that prints the directory of the installed files."""
    program = (
        "import sys; from pathlib import Path; from tests.clients import library;"
        f" sys.executable = {str(directory / 'python')!r}; print({CALLS[tool]})"
    )
    environment = {
        **os.environ,
        "PATH": f"{directory}:{os.environ['PATH']}",
        "XDG_CACHE_HOME": str(directory / "cache"),
        "INTERRUPTION": interruption,
    }
    return subprocess.run(
        [sys.executable, "-c", program],
        cwd=ROOT,
        env=environment,
        capture_output=True,
        text=True,
        timeout=WAIT_S,
        check=False,
    )


@pytest.mark.parametrize("tool", CALLS)
@pytest.mark.parametrize(
    ("interruption", "status"), [("exit 1", 1), ("kill -KILL $PPID; exit 1", -signal.SIGKILL)]
)
def test_the_run_after_an_interrupted_installation_installs_again(
    tool: str, interruption: str, status: int, tmp_path: Path
) -> None:
    for name in ("npm", "node", "go", "python"):
        (tmp_path / name).write_text(INSTALLER)
        (tmp_path / name).chmod(0o755)
    assert install(tool, tmp_path, interruption).returncode == status
    assert list(tmp_path.rglob("first"))

    result = install(tool, tmp_path, "")
    assert result.returncode == 0, result.stderr
    installed = Path(result.stdout.strip())
    assert (installed / "second").exists()
    assert list(tmp_path.rglob("first")) == [installed / "first"], "the leftover is removed"
    assert install(tool, tmp_path, interruption).stdout == result.stdout, "the cache is used"
