"""Three processes of an example program, started as docs/library/members.md says."""

from __future__ import annotations

import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

from eraft.storage.directory import format_directory
from eraft.tools.cluster_client import admin
from eraft.tools.supervisor.lifecycle import processes
from eraft.tools.supervisor.local_cluster.free_ports import choose_base_port
from tests.cli.local import SEGMENT_SIZE_BYTES, WAIT_S, wait_until
from tests.cluster.nodes import Wire

EXAMPLES = Path(__file__).resolve().parents[2] / "examples"
IDS = (1, 2, 3)
GID = 1


class Example:
    """A cluster of one of the programs in `examples/`."""

    def __init__(self, path: Path, program: str) -> None:
        self.path = path
        self.program = EXAMPLES / program
        base = choose_base_port(len(IDS))
        ports = {node_id: base + 3 * n for n, node_id in enumerate(IDS)}
        self.client = {node_id: f"127.0.0.1:{port}" for node_id, port in ports.items()}
        self.peer = {node_id: f"127.0.0.1:{port + 1}" for node_id, port in ports.items()}
        self.admin = {node_id: f"127.0.0.1:{port + 2}" for node_id, port in ports.items()}
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    def start(self) -> None:
        for node_id in IDS:
            size = SEGMENT_SIZE_BYTES
            format_directory(
                self.directory(node_id), "test", node_id, self.peer, segment_size_bytes=size
            )
            self.spawn(node_id)
        wait_until(self._joined, "the metaserver adds the group")
        self.leader()

    def directory(self, node_id: int) -> str:
        return str(self.path / f"n{node_id}")

    def spawn(self, node_id: int) -> None:
        where = (self.client[node_id], self.peer[node_id], self.admin[node_id])
        command = [sys.executable, str(self.program), self.directory(node_id), *where]
        with (self.path / f"n{node_id}.log").open("ab") as output:
            self.processes[node_id] = subprocess.Popen(
                command, stdout=output, stderr=output, cwd="/"
            )

    def _joined(self) -> bool:
        try:
            admin.ask(self.admin[1], "META", "JOIN", GID, *IDS)
        except (admin.Refused, admin.Unreachable):
            return False
        return True

    def group(self, node_id: int) -> dict[str, Any]:
        """Return what a node reports of its replica, if it answers and has one."""
        try:
            status = admin.ask(self.admin[node_id], "STATUS")
        except admin.Unreachable:
            return {"serving": False}
        found: dict[int, dict[str, Any]] = {group["gid"]: group for group in status["groups"]}
        return found.get(GID, {"serving": False})

    def leader(self) -> int:
        """Wait until a node leads the group, and return it."""
        return self.another_leader(0)

    def another_leader(self, before: int) -> int:
        def serving() -> int:
            return next((it for it in IDS if it != before and self.group(it)["serving"]), 0)

        return int(wait_until(serving, "a node leads"))

    def ask(self, node_id: int, line: bytes) -> bytes:
        """Send a line to a node. Return its answer, b"" without one."""
        try:
            with Wire(self.client[node_id]) as wire:
                wire.send(line + b"\n")
                return wire.line().rstrip()
        except OSError:
            return b""

    def stop(self, node_id: int, number: signal.Signals = signal.SIGKILL) -> int:
        """End a process. Return its exit status."""
        process = self.processes.pop(node_id)
        process.send_signal(number)
        return process.wait(WAIT_S)

    def log(self, node_id: int) -> str:
        return (self.path / f"n{node_id}.log").read_text()

    def end(self) -> None:
        for node_id in list(self.processes):
            self.stop(node_id)


def wait_equal(example: Example) -> None:
    """Wait until all replicas have applied the same entries."""

    def equal() -> bool:
        groups = [example.group(node_id) for node_id in IDS]
        return len({(group.get("applied"), group.get("commit")) for group in groups}) == 1

    assert processes.wait_until(equal, WAIT_S)
