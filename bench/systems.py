"""The benchmarked systems, with one interface to start, load and stop them."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple, Protocol, TypeVar

from bench import certificates
from bench.clients import HOST, Client, RedisBenchmark, SetAndWait
from bench.programs import BUILD, compiled, program, say
from eraft.errors import ConfigError, EraftError
from eraft.tools.bench.measuring import cpu_s
from eraft.tools.cluster_client import admin, status_report
from eraft.tools.cluster_client.credentials import Credentials
from eraft.tools.failures import CommandFailed
from eraft.tools.supervisor.local_cluster import cluster_file

T = TypeVar("T")
E = TypeVar("E", bound="Eraft")

POLL_S = 0.02
START_S = 60.0
SETTLE_S = 20.0
STOP_S = 20.0
OLDER = "older"
"""The name of the eraft of an older checkout."""
ONE_GROUP = "one-group"
"""The name of the eraft with one group, beside one that has several."""
DEFAULTS = "defaults"
"""The name of the Redis with its default settings."""
SLOTS = 16384


@dataclass(slots=True, frozen=True)
class Target:
    """The addresses for the load, and the leaders, which must not change during a run."""

    port: int
    pid: int
    leadership: tuple[int, ...] = ()


class System(Protocol):
    """A system that is measured."""

    name: str
    title: str
    client: Client
    """The load generator for this system."""

    def start(self, directory: Path) -> None:
        """Start the system with its data under `directory`; return when it serves."""

    def target(self) -> Target:
        """Return where the load has to go now."""

    def settle(self) -> None:
        """Wait until all processes have every acknowledged write."""

    def pids(self) -> list[int]:
        """Return the ids of the server processes."""

    def stop(self) -> None:
        """End the processes, also after a failed start."""


class Route(NamedTuple):
    """A range of hash slots, and the port of its leader."""

    first: int
    last: int
    port: int


class Store(System, Protocol):
    """A system for mixed loads: it speaks Redis's protocol, or etcd's."""

    login: Credentials

    def routes(self) -> list[Route]:
        """Return where the keys have to go now."""


def free_port() -> int:
    """Return a free port."""
    with socket.socket() as probe:
        probe.bind((HOST, 0))
        port: int = probe.getsockname()[1]
        return port


def wait_until(condition: Callable[[], T | None], timeout_s: float, what: Callable[[], str]) -> T:
    """Wait until `condition` returns something true, and return that; CommandFailed if too late."""
    deadline_s = time.monotonic() + timeout_s
    while not (value := condition()):
        if time.monotonic() > deadline_s:
            raise CommandFailed(f"after {timeout_s:g} s still waiting for {what()}")
        time.sleep(POLL_S)
    return value


class Servers:
    """The processes of one system."""

    title: str

    def __init__(self) -> None:
        self._processes: list[subprocess.Popen[bytes]] = []
        self._logs: list[Path] = []

    def run(self, data: Path, command: list[str]) -> None:
        """Start a process, which keeps its data and its log in a folder of its own."""
        data.mkdir()
        self._logs.append(data / "log")
        with self._logs[-1].open("wb") as log:
            self._processes.append(
                subprocess.Popen(
                    command, cwd=data, stdin=subprocess.DEVNULL, stdout=log, stderr=log
                )
            )

    def check(self) -> None:
        """Raise CommandFailed if a process has ended."""
        for process, log in zip(self._processes, self._logs, strict=True):
            if process.poll() is not None:
                last = log.read_text(errors="replace").strip().splitlines()[-1:]
                raise CommandFailed(f"{self.title}: a server has ended: {' '.join(last)}")

    def pids(self) -> list[int]:
        return [process.pid for process in self._processes]

    def stop(self) -> None:
        for process in self._processes:
            process.terminate()
        for process in self._processes:
            try:
                process.wait(STOP_S)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()


class Redis(Servers):
    """A Redis with an fsync per batch of writes, alone or with replicas that sync too.

    `server` is the program, which may be that of a relative with the same options.
    """

    PERSISTENCE: tuple[str, ...] = ("--appendonly", "yes", "--appendfsync", "always", "--save", "")

    def __init__(
        self,
        name: str,
        title: str,
        replicas: int,
        client: Client | None = None,
        server: str = "redis-server",
        tls: bool = False,
    ) -> None:
        super().__init__()
        self.name = name
        self.title = title
        self.client: Client = client or RedisBenchmark()
        self._replicas = replicas
        self._server = server
        self._tls = tls
        self._ports: list[int] = []
        self.login = Credentials()

    def start(self, directory: Path) -> None:
        self._certs = directory / f"{self.name}-certs"
        if self._tls:
            self.login = certificates.make(self._certs)
        for index in range(1 + self._replicas):
            port = free_port()
            self.run(directory / f"{self.name}-{index}", self._command(index, port))
            self._ports.append(port)
        wait_until(self._serves, START_S, lambda: f"{self.title} to start")

    def _command(self, index: int, port: int) -> list[str]:
        """Return the command of the primary, whose index is 0, or of a replica."""
        command = [program(self._server), "--bind", HOST, "--port", "0" if self._tls else str(port)]
        if self._tls:
            command += [*self._tls_arguments(index, port), "--tls-replication", "yes"]
        command += [*self.PERSISTENCE, "--repl-diskless-sync-delay", "0"]
        if index:
            command += ["--replicaof", HOST, str(self._ports[0])]
        else:  # A replica that lags under a sustained load must not be dropped.
            command += ["--client-output-buffer-limit", "replica", "0", "0", "0"]
        return command

    def _tls_arguments(self, index: int, port: int) -> list[str]:
        ca, cert, key = certificates.files(self._certs, certificates.MACHINES[index])
        arguments = ["--tls-port", str(port), "--tls-ca-cert-file", ca]
        arguments += ["--tls-cert-file", cert, "--tls-key-file", key]
        return [*arguments, "--tls-auth-clients", "no"]

    def _serves(self) -> bool:
        self.check()
        try:
            return all(
                index == 0 or self._info(port).get("master_link_status") == "up"
                for index, port in enumerate(self._ports)
            ) and bool(self._info(self._ports[0]))
        except EraftError:
            return False

    def _info(self, port: int) -> dict[str, str]:
        with admin.Connection(f"{HOST}:{port}", login=self.login) as connection:
            reply = connection.call("INFO", "replication")
        lines = (reply if isinstance(reply, bytes) else b"").decode().splitlines()
        return dict(line.split(":", 1) for line in lines if ":" in line)

    def target(self) -> Target:
        return Target(self._ports[0], self.pids()[0])

    def routes(self) -> list[Route]:
        return [Route(0, SLOTS - 1, self._ports[0])]

    def lag_bytes(self) -> int:
        """Return how far the slowest replica is behind: what a failover to it would lose."""
        sent = int(self._info(self._ports[0])["master_repl_offset"])
        offsets = [int(self._info(port)["slave_repl_offset"]) for port in self._ports[1:]]
        return max(sent - min(offsets, default=sent), 0)

    def settle(self) -> None:
        # Nothing slows the primary down, so after a sustained load its replicas are far behind.
        what = f"the replicas of {self.title} to follow"
        wait_until(lambda: not self.lag_bytes(), 10 * SETTLE_S, lambda: what)


class DefaultRedis(Redis):
    """One Redis as users leave it: without a log, so a crash loses all since the last snapshot."""

    PERSISTENCE = ()

    def __init__(self) -> None:
        super().__init__(DEFAULTS, "Redis, defaults", replicas=0)


class Floor(Servers):
    """Three processes in C that exchange the same messages as eraft's, and do nothing else."""

    name = title = "floor"
    client: Client = RedisBenchmark()

    def start(self, directory: Path) -> None:
        server = compiled("floor")
        ports = [str(free_port()) for _ in range(3)]
        for port in ports[1:]:
            self.run(directory / f"floor-{port}", [server, "follower", port, "log.bin"])
        self.run(directory / "floor-leader", [server, "leader", ports[0], "log.bin", *ports[1:]])
        self._port = int(ports[0])
        wait_until(self._serves, START_S, lambda: "the floor to start")

    def _serves(self) -> bool:
        self.check()
        try:
            socket.create_connection((HOST, self._port)).close()
        except ConnectionRefusedError:
            return False
        return True

    def target(self) -> Target:
        return Target(self._port, self.pids()[-1])

    def settle(self) -> None:
        """Wait until no process takes CPU time: they do not tell how far they are."""

        def idle() -> bool:
            before_s = cpu_s(self.pids())
            time.sleep(POLL_S)
            return cpu_s(self.pids()) == before_s

        wait_until(idle, SETTLE_S, lambda: "the floor to become idle")


def built(tree: Path) -> str:
    """Return the Python of another checkout; ConfigError unless it runs that checkout, compiled."""
    python = tree.absolute() / ".venv/bin/python"
    if not python.exists():
        raise ConfigError(f"{tree} is not a built checkout of eraft (`make build`): no {python}")
    done = subprocess.run(
        [python, "-P", "-c", "import eraft; print(eraft.__file__)"],
        env={**os.environ, "ERAFT_IMPL": "cython"},
        capture_output=True,
        text=True,
        check=False,
    )
    if done.returncode != 0:
        last = done.stderr.strip().splitlines()[-1:]
        raise ConfigError(f"{tree} is not built (`make build`): {' '.join(last)}")
    if not Path(done.stdout.strip()).resolve().is_relative_to(tree.resolve()):
        raise ConfigError(f"{python} does not run {tree}, but {done.stdout.strip()}")
    return str(python)


class Eraft:
    """A cluster of three nodes, each of which has a replica of every group."""

    GID = 1
    client: Client = RedisBenchmark()

    def __init__(
        self, name: str, title: str, impl: str, python: str = sys.executable, groups: int = 1
    ) -> None:
        self.name = name
        self.title = title
        self._impl = impl
        self._python = python
        self._groups = groups
        self._directory: Path | None = None
        self.login = Credentials()

    def start(self, directory: Path) -> None:
        self._directory = directory / self.name
        self._run("start", "--nodes", "3", "--groups", str(self._groups), "--mode", "cluster")
        self._check_build()

    def _check_build(self) -> None:
        for node in self._nodes():
            if node["traced"]:
                raise ConfigError(
                    "the compiled modules are built with line tracing, which must not be "
                    "measured: build again without ERAFT_TRACE"
                )
            if node["impl"] != self._impl:
                raise ConfigError(f"{self.title} runs the implementation {node['impl']}")

    def _run(self, operation: str, *arguments: str) -> None:
        command = [self._python, "-P", "-m", "eraft", "cluster", operation, *arguments]
        done = subprocess.run(
            [*command, "--dir", str(self._directory)],
            env={**os.environ, "ERAFT_IMPL": self._impl},
            capture_output=True,
            text=True,
            check=False,
        )
        if done.returncode != 0:
            raise CommandFailed(f"{' '.join(command)}: {done.stderr.strip()}")

    def _entries(self) -> list[cluster_file.NodeEntry]:
        """Return the nodes as the cluster's file lists them."""
        assert self._directory is not None
        return cluster_file.read(self._directory).nodes

    def _nodes(self) -> list[status_report.Status]:
        """Return the STATUS of all nodes; CommandFailed if one does not answer."""
        answers = status_report.ask_all({node.id: node.admin for node in self._entries()})
        for node_id, answer in answers.items():
            if "error" in answer:
                raise CommandFailed(f"{self.title}: node {node_id}: {answer['error']}")
        return [{"node_id": node_id, **answer} for node_id, answer in answers.items()]

    def _group(self) -> tuple[list[status_report.Status], status_report.Status]:
        nodes = self._nodes()
        for group in status_report.group_rows(nodes):
            if group["gid"] == self.GID:
                return nodes, group
        raise CommandFailed(f"{self.title}: no node has group {self.GID}")

    def target(self) -> Target:
        def led() -> Target | None:
            nodes, group = self._group()
            for node in nodes:
                if node["node_id"] == group["leader"]:
                    port = int(node["client"].rpartition(":")[2])
                    return Target(port, node["pid"], (group["leader"], group["term"]))
            return None

        return wait_until(led, SETTLE_S, lambda: f"{self.title} to elect a leader")

    def routes(self) -> list[Route]:
        return wait_until(self._spread_routes, START_S, lambda: f"{self.title} to spread leaders")

    def _spread_routes(self) -> list[Route] | None:
        """Return the routes if each group has a node of its own: until then leaders will move."""
        node = self._nodes()[0]
        where = node["client_tls" if self.login.context else "client"]
        with admin.Connection(where, login=self.login) as connection:
            ranges: Any = connection.call("CLUSTER", "SLOTS")
        routes = [Route(first, last, leader[1]) for first, last, leader, *_ in ranges]
        complete = sum(it.last + 1 - it.first for it in routes) == SLOTS
        return routes if complete and len({it.port for it in routes}) == self._groups else None

    def settle(self) -> None:
        def applied() -> bool:
            replicas = [it for node in self._nodes() for it in node["groups"] if it["gid"]]
            states = {(it["gid"], it["applied"], it["last_index"]) for it in replicas}
            return len(states) == len({it["gid"] for it in replicas})

        wait_until(applied, SETTLE_S, lambda: f"the followers of {self.title}")

    def pids(self) -> list[int]:
        return [node.pid or 0 for node in self._entries()]

    def stop(self) -> None:
        if self._directory is not None and cluster_file.exists(self._directory):
            self._run("stop")


def all_systems() -> list[System]:
    """Return the systems that are compared, in the order of the table."""
    return [
        Redis("redis", "Redis", replicas=0),
        Redis("replicas", "Redis+2", replicas=2),
        Eraft("eraft", "eraft", "cython"),
        Eraft("pure", "eraft pure", "python"),
        Floor(),
        # The last one, as it is not in every table and chart.
        Redis("wait", "Redis+WAIT", replicas=2, client=SetAndWait()),
    ]


def stop(system: System) -> None:
    """Stop one system. An error is only printed, so that the others are stopped too."""
    try:
        system.stop()
    except EraftError as error:
        say(f"bench: {system.title}: {error}")


@contextmanager
def alone(kind: type[E], checkout: Path | None) -> Iterator[E]:
    """Run a compiled eraft, of this checkout or of another one, in a temporary directory."""
    cluster = kind("eraft", "eraft", "cython", built(checkout) if checkout else sys.executable)
    BUILD.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="eraft-", dir=BUILD) as directory:
        try:
            cluster.start(Path(directory))
            yield cluster
        finally:
            stop(cluster)


def fsync_us(directory: Path, samples: int = 200) -> float:
    """Return the median time of an fdatasync after 4 KiB, on which every measurement depends."""
    times: list[float] = []
    path = directory / "fsync"
    with path.open("wb", buffering=0) as file:
        for _ in range(samples):
            file.write(bytes(4096))
            before = time.perf_counter()
            os.fdatasync(file.fileno())
            times.append(time.perf_counter() - before)
    path.unlink()
    return sorted(times)[samples // 2] * 1e6
