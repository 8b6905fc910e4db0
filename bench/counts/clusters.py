"""The start of eraft's nodes, and of a Redis, in lock step."""

from __future__ import annotations

import json
import ssl
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from bench import certificates
from bench.clients import HOST, output
from bench.counts.client import Client
from bench.counts.loads import Setup
from bench.counts.lock_step import LockStep
from bench.programs import program
from bench.systems import Eraft, Redis, free_port
from eraft import limits
from eraft.net.ticker import MEASURE_INTERVAL_S
from eraft.tools.cluster_client import admin
from eraft.tools.failures import CommandFailed
from eraft.tools.supervisor.local_cluster.free_ports import choose_base_port

Wrap = Callable[[int, list[str]], list[str]]
"""Takes the index of a server and its command, and returns the command to run."""

PORTS = ("client", "peer", "admin", "http", "client-tls")
TICK_NS = round(limits.TICK_S * 1e9)
SKIPPED_NS = round(MEASURE_INTERVAL_S * 1e9)
PERIOD_NS = SKIPPED_NS + limits.WRITE_BEHIND_TICKS * TICK_NS
SETTLE_NS = 4 * TICK_NS + TICK_NS // 10
RETRY_NS = 8 * TICK_NS
ATTEMPTS = 20
SEGMENT = ("--segment-size-bytes", str(32 * limits.MIB))
"""All loads fit into one segment, so no other thread has work during a count."""


class Cluster(LockStep):
    """Servers that clients can connect to. The first one leads."""

    def __init__(self, directory: Path, wrap: Wrap) -> None:
        super().__init__()
        self._directory = directory
        self._wrap = wrap
        self._client_ports: list[int] = []
        self._tls: ssl.SSLContext | None = None

    def connect(self, index: int) -> Client:
        return Client(self, self._client_ports[index], self._tls)

    def pass_periodic_work(self) -> None:
        """Run until just after the work that nodes do once in a second or two.

        Otherwise earlier loads would decide whether that work falls into a short count. Nodes write
        their rows by the number of ticks, which is the same in each period. They measure themselves
        by the clock, so a jump makes that due. After any jump, a node has two ticks.
        """
        start_ns = (self.now_ns // PERIOD_NS + 1) * PERIOD_NS
        self.run_until(start_ns + TICK_NS // 2)  # well after the tick, as timers are rounded
        self.now_ns = start_ns + SKIPPED_NS + 2 * TICK_NS
        self.run_until(self.now_ns + SETTLE_NS)

    def start_redis(self) -> None:
        port = free_port()
        command = [program("redis-server"), "--bind", HOST, "--port", str(port), *Redis.PERSISTENCE]
        self.start({self._directory: self._wrap(0, command)})
        self._client_ports = [port]

    def start_eraft(self, python: str, nodes: int, setup: Setup) -> None:
        """Start the nodes of the checkout that `python` runs, with one group."""
        eraft, certs = [python, "-P", "-m", "eraft"], self._directory / "certs"
        if setup.tls:
            self._tls = certificates.make(certs).context
        ports = _choose_ports(nodes, PORTS if setup.tls else PORTS[:-1])
        members = ",".join(f"{number}={HOST}:{it['peer']}" for number, it in enumerate(ports, 1))
        init = [*eraft, "init", "--cluster-id", certificates.CLUSTER, "--metaserver", members]
        commands = {}
        for index, machine in enumerate(certificates.MACHINES[:nodes]):
            home = self._directory / machine
            output([*init, *SEGMENT, "--node-id", str(index + 1), "--data-dir", f"{home}/data"])
            command = [*eraft, "serve", *_settings(ports[index])]
            if setup.tls:
                ca, cert, key = certificates.files(certs, machine)
                command += ["--tls-ca", ca, "--tls-cert", cert, "--tls-key", key, "--tls-only"]
            commands[home] = self._wrap(index, command)
        self.start(commands)
        self._client_ports = [it["client-tls" if setup.tls else "client"] for it in ports]
        # A node creates its replica once a thread has flushed the table. A slow flush would delay
        # the election, and so decide which of Raft's timers fall into a count.
        self.awaits_threads = True
        self._open(ports[0]["admin"], setup.mode)
        self.awaits_threads = False

    def _open(self, admin_port: int, mode: str) -> None:
        self.run_until(RETRY_NS)
        with closing(Client(self, admin_port, self._tls)) as operator:
            self._insist(operator, "META", "JOIN", Eraft.GID, *range(1, len(self.servers) + 1))
            operator.call("META", "MODE", mode)
            self._insist(operator, "META", "OPEN")
            # In cluster mode, only a node that leads counts keys.
            for index in range(len(self.servers) if mode == "standalone" else 1):
                with closing(self.connect(index)) as client:
                    self._insist(client, "DBSIZE")
            roles = {it["gid"]: it["role"] for it in json.loads(operator.call("STATUS"))["groups"]}
        # The first replica of the first group campaigns before the others.
        if roles[Eraft.GID] != "leader":
            raise CommandFailed("the first node has not become the leader")

    def _insist(self, client: Client, *command: str | int) -> None:
        for _ in range(ATTEMPTS):
            self.run_until(self.now_ns + RETRY_NS)
            try:
                client.call(*command)
            except admin.Refused as error:
                refusal = error
            else:
                return
        raise CommandFailed(f"the cluster does not start: {refusal}")


def _choose_ports(nodes: int, kinds: tuple[str, ...]) -> list[dict[str, int]]:
    base = choose_base_port(nodes, len(kinds))
    return [
        {kind: base + offset * nodes + index for offset, kind in enumerate(kinds)}
        for index in range(nodes)
    ]


def _settings(ports: dict[str, int]) -> list[str]:
    settings = {
        "data-dir": "data",
        **{kind: f"{HOST}:{port}" for kind, port in ports.items()},
        "cache-bytes": 256 * limits.MIB,
        "check-ticks": 1_000_000,  # a rare check of digests must not fall into a short count
    }
    return [*SEGMENT, *(f"--{name}={value}" for name, value in settings.items())]
