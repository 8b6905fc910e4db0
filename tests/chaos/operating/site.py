"""The processes that an operator runs: `eraft up` on each machine, the archiver, and commands."""

from __future__ import annotations

import os
import signal
import subprocess
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from eraft.tools.cluster_client import status_report
from eraft.tools.cluster_client.status_report import Status
from eraft.tools.supervisor.lifecycle import processes
from eraft.tools.supervisor.machines.up_settings import OFFSETS, PORT
from tests.chaos import namespaces
from tests.chaos.namespaces import Network
from tests.cli.local import SEGMENT_SIZE_BYTES, WAIT_S, answers, wait_until
from tests.forking import ERAFT

NAMES = [f"m{number}" for number in range(1, 13)]
"""No name is used twice, so this bounds the machines that are ever added."""
ADMIN_PORT = PORT + OFFSETS["admin"]


@dataclass
class Program:
    """A process that runs the last release, or this eraft."""

    is_old: bool
    process: subprocess.Popen[bytes] | None = None

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def end(self, number: signal.Signals) -> None:
        """Send a signal, and wait for the end. SIGKILL also ends the nodes of a machine."""
        if self.is_running:
            nodes = _children(self.process.pid) if number == signal.SIGKILL else []
            for pid in nodes:
                processes.send(pid, signal.SIGKILL)
            self.process.send_signal(number)
            self.process.wait(WAIT_S)
            assert all(processes.wait_gone(pid, WAIT_S) for pid in nodes)
        self.process = None


def _children(pid: int) -> list[int]:
    """Stop a process, so that it starts no further ones, and return its children."""
    os.kill(pid, signal.SIGSTOP)
    return [*map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split())]


@dataclass(kw_only=True)
class Machine(Program):
    name: str
    address: str
    zone: str
    nodes: int

    @property
    def admin(self) -> str:
        return f"{self.address}:{ADMIN_PORT}"

    @property
    def clients(self) -> list[tuple[str, int]]:
        return [(self.address, PORT + index) for index in range(self.nodes)]


class Site(ExitStack):
    """A context with a network for the machines. `old_tree` has the sources of the last release."""

    def __init__(self, directory: Path, old_tree: Path) -> None:
        super().__init__()
        self.directory = directory
        self.archive = directory / "archive"
        self.machines: dict[str, Machine] = {}
        """Those that belong to the cluster."""
        self.removed: list[Machine] = []
        """The removed machines that the operator has not stopped yet."""
        self.archiver = Program(is_old=False)
        self.unused_names = [*NAMES]
        self._old_environment = {**os.environ, "PYTHONPATH": str(old_tree), "ERAFT_IMPL": "python"}

    def __enter__(self) -> Self:
        self.network = self.enter_context(Network(NAMES))
        self.callback(self.archiver.end, signal.SIGKILL)
        return self

    @property
    def running(self) -> list[Machine]:
        return [it for it in self.machines.values() if it.process is not None]

    def add(self, zone: str, nodes: int, *, is_old: bool) -> Machine:
        """Enter a further machine in the list."""
        name = self.unused_names.pop(0)
        address = self.network.addresses[name]
        machine = Machine(is_old, name=name, address=address, zone=zone, nodes=nodes)
        self.machines[name] = machine
        self.callback(machine.end, signal.SIGKILL)
        return machine

    def start(self, machine: Machine) -> None:
        listed = ",".join(f"{it.name}={it.address}" for it in self.machines.values())
        flags = ["--machine", machine.name, "--machines", listed, "--nodes", machine.nodes]
        flags += ["--data-dir", self.directory / machine.name, "--mode", "standalone", "--insecure"]
        flags += ["--segment-size-bytes", SEGMENT_SIZE_BYTES]
        flags += ["--zone", machine.zone] if machine.zone else []
        self._set_link(machine, "up")
        self._spawn(
            machine, machine.name, [*self.network.prefix(machine.name), *ERAFT, "up", *flags]
        )

    def wait_serving(self, machine: Machine) -> None:
        """Wait until the other nodes know all nodes of a machine, in its present zone."""

        def serving() -> bool:
            assert machine.is_running, f"{machine.name} has exited"
            nodes = self.status()["nodes"] if answers(machine.admin) else ()
            own = [it for it in nodes if it["machine"] == machine.name and "error" not in it]
            known = [it for it in own if it["zone"] == machine.zone and not it["unregistered"]]
            return len(known) == machine.nodes

        wait_until(serving, f"{machine.name} serves")

    def wait_for_replacement(self, machine: Machine) -> None:
        """Wait until a machine that has lost its data asks for `eraft machine replace`."""

        def is_asking() -> bool:
            last = (self.directory / f"{machine.name}.log").read_text().splitlines()[-1]
            return f"eraft machine replace {machine.name}" in last

        wait_until(is_asking, f"{machine.name} notices that it has lost its data")

    def cut_power(self, machine: Machine) -> None:
        """End a machine without a word: its connections go silent."""
        self._set_link(machine, "down")
        machine.end(signal.SIGKILL)

    def _set_link(self, machine: Machine, state: str) -> None:
        namespaces.run("ip", "link", "set", f"to-{machine.name}", state)

    def start_archiver(self) -> None:
        nodes = [f"--node={it.admin}" for it in self.machines.values()]
        self._spawn(self.archiver, "archiver", [*ERAFT, "archive", "run", self.archive, *nodes])

    def _spawn(self, program: Program, name: str, command: list[object]) -> None:
        with (self.directory / f"{name}.log").open("ab") as log:
            program.process = subprocess.Popen(
                [*map(str, command)],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=self._old_environment if program.is_old else None,
                cwd="/",
                start_new_session=True,
            )

    def command(self, *words: object) -> subprocess.CompletedProcess[str]:
        """Run a command of this eraft as a script does whose list of nodes is out of date."""
        nodes = [f"--node={it.admin}" for it in (*self.removed, *self.running)]
        result = subprocess.run(
            [*ERAFT, *map(str, words), *nodes],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=2 * WAIT_S,
            check=False,
            cwd="/",
        )
        with (self.directory / "operator.log").open("a") as log:
            print("$ eraft", *words, f"\n{result.stdout}status {result.returncode}\n", file=log)
        return result

    def status(self) -> Status:
        return status_report.gather({-n: it.admin for n, it in enumerate(self.running)})

    def voters(self) -> dict[int, list[str]]:
        """Return the machine of each voter by group, as its leader has them in its log."""

        def found() -> dict[int, list[str]] | None:
            report = self.status()
            machine_of = {it["node_id"]: it["machine"] for it in report["nodes"]}
            voters = {}
            for group in report["groups"]:
                if group["leader"] is None or group["outgoing"] or group["learners"]:
                    return None
                nodes = [group["leader"], *(it["node_id"] for it in group["progress"] or ())]
                if len(nodes) != len(group["voters"]):
                    return None
                with suppress(KeyError):  # a node that has just been removed
                    voters[group["gid"]] = sorted(machine_of[it] for it in nodes)
            return voters if len(voters) == len(report["groups"]) else None

        return wait_until(found, "each group has a leader, and no change of its members")
