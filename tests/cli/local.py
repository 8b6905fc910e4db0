"""A cluster of real processes for tests, controlled by the console script."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
from collections import deque
from collections.abc import Callable
from pathlib import Path
from typing import Any

from eraft.tools.cluster_client import admin
from eraft.tools.supervisor.lifecycle import processes
from tests.forking import ERAFT

SEGMENT_SIZE_BYTES = 4 * 1024 * 1024
WAIT_S = 180.0
"""For whatever has to happen: a busy machine may be ten times as slow as an idle one."""
SLOW_DISK = re.compile("the disk is slow|waiting for the disk")
"""The warnings that sound nodes give on a busy machine."""

_results: deque[subprocess.CompletedProcess[str]] = deque(maxlen=1)
"""The last one explains why something does not happen."""


def eraft(*words: object, **environment: str) -> subprocess.CompletedProcess[str]:
    """Run an `eraft` command and wait for its end."""
    result = subprocess.run(
        [*ERAFT, *map(str, words)],
        capture_output=True,
        text=True,
        timeout=WAIT_S,
        check=False,
        env={**os.environ, **environment},
        cwd="/",
    )
    _results.append(result)
    return result


class Local:
    """A cluster that `eraft cluster start --dir` has made."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._others: list[subprocess.Popen[bytes]] = []

    def start(self, *words: object, **environment: str) -> subprocess.CompletedProcess[str]:
        return self.cluster("start", *words, **environment)

    def cluster(self, operation: str, *words: object, **environment: str) -> Any:
        """Run an operation. A new cluster is in cluster mode, unless the words name a mode."""
        if operation == "start" and "--mode" not in words and not self._is_made():
            words = (*words, "--mode", "cluster")
        return eraft("cluster", operation, "--dir", self.directory, *words, **environment)

    def _is_made(self) -> bool:
        return (self.directory / "cluster.json").exists() and self.file().get("opened", True)

    def file(self) -> dict[str, Any]:
        contents: dict[str, Any] = json.loads((self.directory / "cluster.json").read_bytes())
        return contents

    def node(self, name: str) -> dict[str, Any]:
        found: dict[str, Any] = next(it for it in self.file()["nodes"] if it["name"] == name)
        return found

    def status(self) -> dict[str, Any]:
        result = eraft("status", "--dir", self.directory, "--json")
        assert result.stdout, result.stderr
        report: dict[str, Any] = json.loads(result.stdout)
        assert result.returncode == (0 if report["served"] else 1)
        return report

    def log(self, name: str) -> str:
        return Path(self.node(name)["log"]).read_text()

    def serve(self, command: list[str], log: Path) -> subprocess.Popen[bytes]:
        """Start a node process that `end` kills."""
        with log.open("wb") as output:
            process = subprocess.Popen(command, stdout=output, stderr=output, cwd="/")
        self._others.append(process)
        return process

    def end(self) -> None:
        """End every process, by its id."""
        for process in self._others:
            process.kill()
            process.wait()
        if not (self.directory / "cluster.json").exists():
            return
        for node in self.file()["nodes"]:
            pids = {node["pid"], read_pid(node["data_dir"])}
            for pid in pids - {None}:
                if processes.state(pid, node["data_dir"]) != "stopped":
                    processes.send(pid, signal.SIGKILL)
                    assert processes.wait_gone(pid, WAIT_S)


def read_pid(data_dir: str) -> int | None:
    try:
        return int(Path(data_dir, "pid").read_text())
    except (FileNotFoundError, ValueError):
        return None


def answers(address: str) -> bool:
    """Return whether a client or admin port answers a PING."""
    try:
        with admin.Connection(address, answer_s=1.0) as connection:
            return connection.call("PING") == b"PONG"
    except admin.Unreachable:
        return False


def await_no_alarms(status: Callable[[], str]) -> None:
    """Wait until `eraft status` has no alarm. Until then it may only have those of slow disks."""

    def is_calm() -> bool:
        alarms = [it for it in status().splitlines() if "!!" in it]
        assert all(map(SLOW_DISK.search, alarms)), alarms
        return not alarms

    wait_until(is_calm, "no disk is slow")


def wait_until(condition: Callable[[], Any], what: str) -> Any:
    """Return the first true value of a condition. Another look might no longer find it."""
    value = None

    def holds() -> bool:
        nonlocal value
        value = condition()
        return bool(value)

    assert processes.wait_until(holds, WAIT_S), f"not true after {WAIT_S} s: {what}; {_results}"
    return value
