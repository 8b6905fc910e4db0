"""What programs, scripts and operators may rely on, a line for each promise: see README.md.

Usage: python -m tests.compat.surface COMMIT [PYTHON]

That writes all lines of a release to releases/COMMIT-surface.txt. PYTHON is that of the release's
environment.
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from eraft.tools.supervisor.local_cluster.free_ports import choose_base_port

from . import fields
from .entries import RELEASES

NAMES = Path(__file__).with_name("names.py")
FLAGS = ("--mode", "cluster", "--segment-size-bytes", "1048576")
NEXT = RELEASES / "next-surface.txt"


def run(*command: str, **environment: str) -> str:
    return subprocess.run(
        command,
        stdout=subprocess.PIPE,
        text=True,
        check=True,
        cwd="/",
        env={**os.environ, **environment},
    ).stdout


def names(python: str) -> set[str]:
    """Return commands, settings and names. Compiled classes have no signatures, their twins do."""
    return {*run(python, "-P", str(NAMES), ERAFT_IMPL="python").splitlines()}


def surface(python: str) -> set[str]:
    """Return all lines; for those of a running cluster, start one."""
    eraft = (python, "-P", "-m", "eraft")
    with tempfile.TemporaryDirectory() as directory:
        where = ("--dir", directory)
        ports = ("--base-port", str(choose_base_port(3)))
        try:
            run(*eraft, "cluster", "start", *where, *ports, *FLAGS)
            status = run(*eraft, "cluster", "status", *where, "--json")
            return names(python) | fields.of_cluster(Path(directory), status)
        finally:
            run(*eraft, "cluster", "stop", *where)


def released() -> set[str]:
    """Return the lines of all releases."""
    files = {*RELEASES.glob("*-surface.txt")} - {NEXT}
    return {line for path in files for line in path.read_text().splitlines()}


def write(path: Path, lines: set[str]) -> None:
    path.write_text("".join(f"{line}\n" for line in sorted(lines)))


def write_next() -> None:
    """Write the names that no release has yet."""
    write(NEXT, names(sys.executable) - released())


if __name__ == "__main__":
    match sys.argv[1:]:
        case [commit, *python]:
            write(RELEASES / f"{commit}-surface.txt", surface(*python or [sys.executable]))
        case _:
            sys.exit(__doc__)
