"""A cluster in which each node has its own network namespace and its own disk."""

from __future__ import annotations

import signal
from contextlib import ExitStack, closing
from http import HTTPStatus
from http.client import HTTPConnection
from pathlib import Path
from types import TracebackType
from typing import Any, Self

from redis import Redis

from eraft import databases, limits
from eraft.tools.certificates import ca
from eraft.tools.cluster_client import admin
from eraft.tools.supervisor.lifecycle import processes
from eraft.tools.supervisor.lifecycle.member_changes import Members
from eraft.types import BUCKETS
from tests.chaos.disks import Disk
from tests.chaos.namespaces import Network
from tests.cli.local import WAIT_S, wait_until
from tests.cluster.nodes import Node

CLIENTS, BALANCER = "clients", "balancer"
"""The hosts without a node."""
DISK_BYTES = 256 * limits.MIB
FREE_DISK_BYTES = 16 * limits.MIB
GROUPS = (1, 2)
"""The groups that a cluster has at first."""
PORTS = (6379, 16379, 26379)
TLS_PORT, HTTP_PORT = 7379, 8379
MOVED_S = 120.0


class ChaosNode(Node):
    """One node, on the host and the disk that have its name."""

    def __init__(self, node_id: int, directory: Path, network: Network, disk_bytes: int) -> None:
        self.node_id = node_id
        self.name = f"n{node_id}"
        self.disk = Disk(directory / f"{self.name}.img", disk_bytes)
        flags = ("--insecure", "--free-disk-bytes", FREE_DISK_BYTES)
        super().__init__(self.disk.path / "data", *flags)
        self.log = directory / f"{self.name}.log"
        self.network = network
        address = network.addresses[self.name]
        self.client, self.peer, self.admin = (f"{address}:{port}" for port in PORTS)

    def use_tls(self, issuer: ca.CertificateAuthority) -> None:
        """Add ports for TLS and HTTP. The certificate also names the hosts of balancers."""
        own, *others = (self.network.addresses[it] for it in (self.name, CLIENTS, BALANCER))
        issuer.issue(self.name, [own, *others], 30)
        self.client_tls, files = f"{own}:{TLS_PORT}", issuer.directory / self.name
        self.flags += ["--machine", self.name, "--tls-ca", str(issuer.file)]
        self.flags += ["--tls-cert", f"{files}.crt", "--tls-key", f"{files}.key"]
        self.flags += ["--client-tls", self.client_tls, "--http", f"{own}:{HTTP_PORT}"]

    def spawn(self, *_: object) -> None:
        """Start the process on its host and its disk. Ctrl-C does not reach the process."""
        if not self.disk.mounted:
            self.disk.mount()
        super().spawn(self.network.prefix(self.name), start_new_session=True)

    @property
    def running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def kill(self) -> None:
        assert self.stop() == -signal.SIGKILL, f"{self.name} had ended before it was killed"

    def power_off(self) -> None:
        """Cut the power of the disk, then end the process. Data that was not synced is lost.

        The process is paused first, so that it acknowledges nothing after an unfinished fdatasync:
        ext4 lets that succeed, but data in preallocated space is lost as well.
        """
        self.send(signal.SIGSTOP)
        self.disk.cut_power()
        self.end()
        self.disk.unmount()

    def send(self, number: signal.Signals) -> None:
        assert self.process is not None
        self.process.send_signal(number)

    @property
    def paused(self) -> bool:
        assert self.process is not None
        return processes.state(self.process.pid, str(self.path)) == "paused"

    def groups(self) -> dict[int, dict[str, Any]]:
        """Return what the node reports of its replicas, by group; nothing if it does not answer."""
        try:
            found = admin.ask(self.admin, "STATUS", answer_s=1.0)["groups"]
        except (admin.Unreachable, admin.Refused):
            return {}
        return {group["gid"]: group for group in found}

    def connect(self) -> Redis:
        return Redis.from_url(f"redis://{self.client}", socket_timeout=WAIT_S)

    def is_ready(self) -> bool:
        """Return whether /ready passes. The node must use TLS, which opens that port."""
        address = self.network.addresses[self.name]
        with closing(HTTPConnection(address, HTTP_PORT, WAIT_S)) as connection:
            connection.request("GET", "/ready")
            return connection.getresponse().status == HTTPStatus.OK

    def undelivered(self) -> int:
        with self.connect() as client:
            return int(client.info("clients")["tickets_undelivered"])

    def end(self) -> None:
        """Kill the process if it still runs, and wait for its end."""
        if self.running:
            self.send(signal.SIGKILL)
        if self.process is not None:
            self.process.wait(WAIT_S)


class ChaosCluster:
    """A context with three nodes, and the metaserver and two groups on all of them.

    Afterwards only the files in its directory are left.
    """

    def __init__(
        self,
        directory: Path,
        *flags: object,
        disk_bytes: int = DISK_BYTES,
        mode: str = "cluster",
        tls: bool = False,
    ) -> None:
        """With `tls`, the directory gets ca.crt. The plain ports stay open."""
        self._ca = ca.make(directory, "test") if tls else None
        self.mode = mode
        self.directory = directory
        self._flags = [str(flag) for flag in flags]
        self._disk_bytes = disk_bytes
        self._stack = ExitStack()
        self.nodes: list[ChaosNode] = []

    def __enter__(self) -> Self:
        with ExitStack() as stack:
            self.network = stack.enter_context(Network(["n1", "n2", "n3", CLIENTS, BALANCER]))
            for node_id in (1, 2, 3):
                node = self._make_node(node_id)
                node.flags += self._flags
                if self._ca:
                    node.use_tls(self._ca)
                stack.callback(node.disk.unmount)
                stack.callback(node.end)
                self.nodes.append(node)
            self._found()
            self._stack = stack.pop_all()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._stack.__exit__(kind, error, trace)

    def _make_node(self, node_id: int) -> ChaosNode:
        return ChaosNode(node_id, self.directory, self.network, self._disk_bytes)

    def _found(self) -> None:
        founders = {node.node_id: node.peer for node in self.nodes}
        for node in self.nodes:
            node.disk.mount()
            node.format(node.node_id, founders).start()
        where = self.nodes[0].admin
        for gid in GROUPS:
            wait_until(lambda gid=gid: joined(where, gid, list(founders)), f"group {gid} joins")
        if self.mode == databases.STANDALONE:
            admin.ask(where, "META", "MODE", self.mode)
        admin.ask(where, "META", "OPEN")
        self.wait_healthy()

    def start(self) -> None:
        """Start all nodes that do not run, at the same time."""
        for node in self.nodes:
            if not node.running:
                node.spawn()
        for node in self.nodes:
            node.wait_answers()

    def leader(self, gid: int) -> ChaosNode | None:
        """Return the node that reports to lead the group, the one of the newest term."""
        found = {node.name: node.groups().get(gid) for node in self.nodes if node.running}
        terms = {name: group["term"] for name, group in found.items() if group and group["serving"]}
        return next(
            (node for node in self.nodes if terms and node.name == max(terms, key=terms.get)), None
        )

    def wait_for_leader(self, gid: int) -> ChaosNode:
        wait_until(lambda: self.leader(gid) is not None, f"group {gid} has a leader")
        leader = self.leader(gid)
        return leader or self.wait_for_leader(gid)

    def wait_healthy(self) -> None:
        """Wait until all nodes run and all replicas have applied what their leader committed."""
        wait_until(lambda: all(node.running for node in self.nodes), "all nodes run")
        for gid in (0, *self.groups()):
            commit = self.wait_for_leader(gid).groups().get(gid, {}).get("commit", 0)
            wait_until(
                lambda gid=gid, commit=commit: all(
                    node.groups().get(gid, {}).get("applied", -1) >= commit for node in self.nodes
                ),
                f"all replicas of group {gid} have applied entry {commit}",
            )
        wait_until(self._owned, "all buckets are owned")

    def wait_ready(self) -> None:
        wait_until(lambda: all(it.is_ready() for it in self.nodes), "all nodes are ready")

    def wait_delivered(self) -> None:
        """Wait until each popped element is confirmed, or has returned to its key."""
        wait_until(lambda: not any(it.undelivered() for it in self.nodes), "no ticket has a job")

    def _owned(self) -> bool:
        return sum(it["buckets"] or 0 for it in self.nodes[0].groups().values()) == BUCKETS

    # The config table

    def _members(self) -> Members:
        return Members({node.node_id: node.admin for node in self.nodes}, lambda _: None, WAIT_S)

    def table(self) -> dict[str, Any]:
        """Return the newest config table."""
        return self._members().table()

    def ask(self, *words: str | int) -> None:
        """Send a META request that must succeed."""
        self._members().ask(*words)

    def groups(self) -> list[int]:
        """Return the data groups."""
        return sorted(int(gid) for gid in self.table()["groups"] if gid != "0")

    def wait_moved(self) -> None:
        """Wait until all buckets are where the table wants them, and no group is about to leave."""

        def moved() -> bool:
            table = self.table()
            leaving = [
                gid for gid, it in table["groups"].items() if gid != "0" and not it["weight"]
            ]
            return not table["moves"] and not table["wanted"] and not leaving

        assert processes.wait_until(moved, MOVED_S), f"buckets still move after {MOVED_S} s"

    def logs(self) -> str:
        """Return the ends of the nodes' logs, to explain a failure."""
        return "\n".join(
            f"{node.name}:\n{processes.log_tail(str(node.log))}" for node in self.nodes
        )


def joined(where: str, gid: int, node_ids: list[int]) -> bool:
    """Ask the metaserver to add the group. Return False if it must be asked again."""
    try:
        admin.ask(where, "META", "JOIN", gid, *node_ids)
    except admin.Refused as error:
        return "already joined" in str(error)  # an earlier answer was lost
    except admin.Unreachable:
        return False
    return True
