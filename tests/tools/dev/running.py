"""`eraft dev` and its aliases as processes of a test."""

import json
import os
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from tests.cli.local import ERAFT, WAIT_S


@contextmanager
def dev(*flags: object, **environment: str) -> Iterator[subprocess.Popen[str]]:
    with subprocess.Popen(
        [*ERAFT, "dev", *map(str, flags)],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        env=os.environ | environment,
    ) as process:
        try:
            yield process
        finally:
            process.kill()


@dataclass
class Served:
    """What a node has told of itself; `errors` is there once it has ended."""

    pid: int
    url: str
    admin: str
    dir: str
    errors: str = ""


@contextmanager
def serving(cwd: Path, *words: object, **environment: str) -> Iterator[Served]:
    """Run a command until it serves; at the end it has to stop cleanly."""
    with subprocess.Popen(
        [*ERAFT, *map(str, words), "--json"],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        cwd=cwd,
        env=os.environ | environment,
    ) as process:
        try:
            line = process.stdout.readline()
            assert line, process.stderr.read()
            served = Served(process.pid, **json.loads(line))
            yield served
            process.terminate()
            served.errors = process.communicate(timeout=WAIT_S)[1]
            assert process.returncode == 0, served.errors
        finally:
            process.kill()


def is_open(port: int, host: str = "127.0.0.1") -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((host, port)) == 0


def tcp_ports(pid: int) -> set[int]:
    """Return the ports at which a process listens."""
    own = set()
    for it in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):
            own.add(os.readlink(it))
    tables = Path(f"/proc/{pid}/net").glob("tcp*")
    rows = [line.split() for table in tables for line in table.read_text().splitlines()[1:]]
    return {int(it[1][-4:], 16) for it in rows if it[3] == "0A" and f"socket:[{it[9]}]" in own}
