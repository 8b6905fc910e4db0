"""Clusters and single nodes as processes, and raw connections to their ports."""

from __future__ import annotations

import json
import signal
import socket
import subprocess
import sys
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Self

from redis.cluster import RedisCluster

from bench.memory import rss_bytes
from eraft.node.options import NodeOptions
from eraft.storage.directory import format_directory
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.config_table import databases
from eraft.tools.settings import environment
from eraft.tools.supervisor.lifecycle import processes
from eraft.tools.supervisor.local_cluster.free_ports import PORTS_PER_NODE, choose_base_port
from tests.cli.local import ERAFT, SEGMENT_SIZE_BYTES, WAIT_S, Local, answers, wait_until

# Leaders stay where they are, and logs get only the entries of the tests. Otherwise a node could
# acknowledge entries while its log is damaged, and lose them when the test restores the log.
FLAGS = (
    *("--segment-size-bytes", SEGMENT_SIZE_BYTES),
    *("--balance-interval-s", 3600),
    *("--check-ticks", 1_000_000),
)
ANSWER_S = 10.0
NEXT = [sys.executable, "-P", str(Path(__file__).with_name("next_version.py"))]


class Cluster(Local):
    """A cluster that tests damage and repair. Its state comes from the admin ports."""

    def names(self) -> list[str]:
        return [node["name"] for node in self.file()["nodes"]]

    def client(self, name: str = "n1", **options: Any) -> Any:
        """Make a cluster client of redis-py with its usual options."""
        host, port = self.node(name)["client"].split(":")
        options = {"socket_timeout": ANSWER_S, "decode_responses": True, **options}
        return RedisCluster(host=host, port=int(port), **options)

    def url(self, name: str = "n1", database: int = 0) -> str:
        """Return the URL of a database at a node, in standalone mode."""
        return f"redis://{self.node(name)['client']}/{database}"

    def group_of(self, database: int, name: str = "n1") -> int:
        """Return the group that has a database, in standalone mode."""
        return next(gid for gid, own in databases(self.table(name)).items() if database in own)

    def wire(self, name: str = "n1") -> Wire:
        return Wire(self.node(name)["client"])

    def node_status(self, name: str) -> dict[str, Any]:
        found: dict[str, Any] = admin.ask(self.node(name)["admin"], "STATUS", "KEYS")
        return found

    def keys(self, name: str) -> int:
        """Return how many keys the replicas of a node have."""
        found = admin.ask(self.node(name)["admin"], "STATUS", "KEYS")
        return sum(group["keys"] or 0 for group in found["groups"])  # the metaserver has none

    def groups(self, name: str) -> dict[int, dict[str, Any]]:
        return {group["gid"]: group for group in self.node_status(name)["groups"]}

    def leader(self, gid: int) -> str:
        """Return the name of the node that leads a group, "" if no node reports that."""
        for node in self.file()["nodes"]:
            if node["state"] == "running" and self.groups(node["name"])[gid]["serving"]:
                return str(node["name"])
        return ""

    def wait_for_leader(self, gid: int) -> str:
        return str(wait_until(lambda: self.leader(gid), f"group {gid} has a leader"))

    def do(self, operation: str, *words: object, **environment: str) -> None:
        """Run a command of `eraft cluster`, which must succeed."""
        result = self.cluster(operation, *words, **environment)
        assert result.returncode == 0, result.stderr

    def result_of(self, operation: str, *words: object) -> dict[str, Any]:
        """Run a command of `eraft cluster`, which must succeed. Return its JSON."""
        result = self.cluster(operation, *words, "--json")
        assert result.returncode == 0, result.stderr
        found: dict[str, Any] = json.loads(result.stdout)
        return found

    def table(self, name: str = "n1") -> dict[str, Any]:
        """Return the config table, as the node with this name knows it."""
        found: dict[str, Any] = admin.ask(self.node(name)["admin"], "META", "QUERY")
        return found

    def repair(self) -> None:
        """Make all nodes run and serve again."""
        states = {
            node["name"]: processes.state(node["pid"], node["data_dir"])
            for node in self.file()["nodes"]
        }
        for name, state in states.items():
            if state == "paused":
                self.do("resume", name)
        if "stopped" in states.values() or any(
            node["state"] != "running" for node in self.file()["nodes"]
        ):
            self.do("start")

    def equal(self) -> bool:
        """Whether all replicas have applied everything that any of them knows to be committed."""
        nodes = [self.groups(name) for name in self.names()]
        applied = [{gid: group["applied"] for gid, group in groups.items()} for groups in nodes]
        commits = [{gid: group["commit"] for gid, group in groups.items()} for groups in nodes]
        return all(indexes == applied[0] for indexes in applied + commits)

    def wait_equal(self) -> None:
        wait_until(self.equal, "all replicas have applied the same entries")


@contextmanager
def running(path: Path, *flags: object) -> Iterator[Cluster]:
    """A cluster that is started with these flags, and ended."""
    cluster = Cluster(path)
    try:
        result = cluster.start(*FLAGS, *flags)
        assert result.returncode == 0, result.stderr
        yield cluster
    finally:
        cluster.end()


@contextmanager
def standalone_follower(path: Path) -> Iterator[str]:
    """The client address of a node that leads no database, in a new cluster in standalone mode."""
    with running(path, "--nodes", 2, "--groups", 1, "--mode", "standalone") as cluster:
        yield cluster.node("n2" if cluster.wait_for_leader(1) == "n1" else "n1")["client"]


_recent_bases: deque[int] = deque(maxlen=16)


def _unused_base_port() -> int:
    """Return the first of a node's ports. Those of the last nodes look free until they start."""
    base = choose_base_port(1)
    while any(abs(base - it) < PORTS_PER_NODE for it in _recent_bases):
        base = choose_base_port(1)
    _recent_bases.append(base)
    return base


class Node:
    """One node with its own directory and free ports."""

    def __init__(self, path: Path, *flags: object) -> None:
        self.path = path
        self.log = path.with_suffix(".log")
        base = _unused_base_port()
        self.client, self.peer, self.admin, self.client_tls = (
            f"127.0.0.1:{base + n}" for n in range(4)
        )
        self.flags = [str(flag) for flag in flags]
        self.process: subprocess.Popen[bytes] | None = None

    def format(self, node_id: int = 1, metaserver: dict[int, str] | None = None) -> Self:
        """Format the directory, by default for the only member of the metaserver."""
        founders = metaserver or {node_id: self.peer}
        format_directory(
            str(self.path), "test", node_id, founders, segment_size_bytes=SEGMENT_SIZE_BYTES
        )
        return self

    @property
    def command(self) -> list[str]:
        addresses = ["--client", self.client, "--peer", self.peer, "--admin", self.admin]
        words = [*ERAFT, "serve", "--data-dir", str(self.path), *addresses]
        return [*words, *map(str, FLAGS), *self.flags]

    def options(self, **settings: Any) -> NodeOptions:
        """Return the settings for a node in the process of the test."""
        addresses = {"client": self.client, "peer": self.peer, "admin": self.admin}
        settings.setdefault("io_thread", environment.text("io_thread") or "auto")
        return NodeOptions(str(self.path), **addresses, **settings)

    def start(self, prefix: Iterable[str] = (), **options: Any) -> Self:
        self.spawn(prefix, **options)
        return self.wait_answers()

    def spawn(self, prefix: Iterable[str] = (), **options: Any) -> None:
        with self.log.open("ab") as output:
            self.process = subprocess.Popen(
                [*prefix, *self.command], stdout=output, stderr=output, cwd="/", **options
            )

    def wait_answers(self) -> Self:
        process = self.process
        assert process is not None
        wait_until(lambda: answers(self.admin) or process.poll() is not None, "the node answers")
        assert process.poll() is None, self.text()
        return self

    def refused(self, prefix: Iterable[str] = ()) -> str:
        """Try to start the node, which must fail. Return its error output."""
        command = [*prefix, *self.command]
        result = subprocess.run(
            command, capture_output=True, text=True, timeout=WAIT_S, check=False
        )
        assert result.returncode == 2, (result.returncode, result.stderr)
        assert "Traceback" not in result.stderr
        return result.stderr

    def open(self, *node_ids: int, mode: str = "cluster") -> None:
        """Make one group on this node, or on these nodes, own every bucket."""
        wait_until(lambda: self._join(node_ids or (1,)), "the metaserver adds the group")
        if mode != "cluster":
            admin.ask(self.admin, "META", "MODE", mode)
        admin.ask(self.admin, "META", "OPEN")
        wait_until(lambda: self._buckets() == 16384, "the node owns all buckets")

    def _join(self, node_ids: Iterable[int]) -> bool:
        try:
            admin.ask(self.admin, "META", "JOIN", 1, *node_ids)
        except admin.Refused:
            return False
        return True

    @property
    def serves(self) -> bool:
        """Whether the node leads a data group."""
        return any(group["serving"] for group in self.status()["groups"] if group["gid"])

    def wait_serves(self) -> None:
        """Wait until the node leads a data group."""
        wait_until(lambda: self.serves, "the node leads")

    def _buckets(self) -> int:
        return sum(group["buckets"] or 0 for group in self.status()["groups"])

    def status(self) -> dict[str, Any]:
        found: dict[str, Any] = admin.ask(self.admin, "STATUS", "KEYS", answer_s=WAIT_S)
        return found

    def text(self) -> str:
        return self.log.read_text()

    def wait_text(self, text: str, since: int = 0) -> None:
        """Wait until the log has this text after its first `since` characters."""
        wait_until(lambda: text in self.text()[since:], f"the log has {text!r}")

    def rss_bytes(self) -> int:
        assert self.process is not None
        return rss_bytes(self.process.pid)

    def stop(self, number: signal.Signals = signal.SIGKILL) -> int:
        """End the process. Return its exit status."""
        assert self.process is not None
        self.process.send_signal(number)
        return self.process.wait(WAIT_S)

    def end(self) -> None:
        if self.process is not None and self.process.poll() is None:
            self.stop()


class Wire:
    """A raw connection to a port."""

    def __init__(self, where: str, timeout_s: float = ANSWER_S, **options: Any) -> None:
        host, _, port = where.rpartition(":")
        self.socket = socket.create_connection((host, int(port)), timeout_s, **options)
        self.file = self.socket.makefile("rb")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self.file.close()
        self.socket.close()

    def send(self, data: bytes) -> None:
        self.socket.sendall(data)

    def line(self) -> bytes:
        return self.file.readline()

    def ask(self, *args: bytes | str | int) -> bytes:
        """Send one command. Return the first line of its reply."""
        self.send(command(*args))
        return self.line()

    def rest(self) -> bytes:
        """Return all data until the other side closes."""
        try:
            return self.file.read()
        except ConnectionResetError:
            return b""


def command(*args: bytes | str | int) -> bytes:
    words = [arg if isinstance(arg, bytes) else str(arg).encode() for arg in args]
    return b"*%d\r\n" % len(words) + b"".join(
        b"$%d\r\n%b\r\n" % (len(word), word) for word in words
    )


def segments(data_dir: Path | str) -> list[Path]:
    """Return the segments of a log, sorted by name."""
    return sorted(Path(data_dir, "log").glob("*.log"))


class Versioned(Node):
    """A node that runs either version."""

    is_next = False

    @property
    def command(self) -> list[str]:
        words = super().command
        return NEXT + words[len(ERAFT) :] if self.is_next else words

    def change(self, *, is_next: bool) -> None:
        self.stop(signal.SIGTERM)
        self.is_next = is_next
        self.start()
