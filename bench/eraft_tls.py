"""eraft with TLS on every port, run by `eraft up` as docs/deploy/systemd.md says."""

from __future__ import annotations

import itertools
import socket
from pathlib import Path

from bench import certificates
from bench.clients import HOST
from bench.systems import START_S, Eraft, Servers, wait_until
from eraft.errors import EraftError
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.status_report import Status
from eraft.tools.supervisor.machines.up_settings import OFFSETS

FIRST_PORTS = range(6400, 12000, 20)
"""`eraft up` derives all ports from the first. These keep them below the ephemeral ports."""
SUPERVISOR_OFFSET = OFFSETS["peer"] - 1


def is_free(first_port: int) -> bool:
    """Return whether all ports of a machine with one node are free."""
    try:
        for offset in (*OFFSETS.values(), SUPERVISOR_OFFSET):
            socket.create_server((HOST, first_port + offset)).close()
    except OSError:
        return False
    return True


class EraftWithTls(Eraft):
    """Three machines on this one, with a node each."""

    def start(self, directory: Path) -> None:
        self._machines = Servers()
        self._machines.title = self.title
        certs = directory / f"{self.name}-certs"
        self.login = certificates.make(certs)
        free = itertools.islice(filter(is_free, FIRST_PORTS), len(certificates.MACHINES))
        self._ports = dict(zip(certificates.MACHINES, free, strict=True))
        machines = ",".join(f"{name}={HOST}:{port}" for name, port in self._ports.items())
        for name in self._ports:
            command = ["env", f"ERAFT_IMPL={self._impl}", self._python, "-P", "-m", "eraft", "up"]
            command += ["--machine", name, "--machines", machines, "--nodes", "1"]
            command += ["--cluster-id", certificates.CLUSTER, "--certs", str(certs)]
            data = directory / f"{self.name}-{name}"
            self._machines.run(data, [*command, "--data-dir", str(data / "data")])
        wait_until(self._serves, START_S, lambda: f"{self.title} to lead {self._groups} groups")
        self._check_build()

    def _serves(self) -> bool:
        self._machines.check()
        try:
            return bool(self._spread_routes())
        except EraftError:
            return False

    def _nodes(self) -> list[Status]:
        nodes = []
        for port in self._ports.values():
            where = f"{HOST}:{port + OFFSETS['admin']}"
            with admin.Connection(where, login=self.login) as connection:
                nodes.append(connection.json("STATUS"))
        return nodes

    def pids(self) -> list[int]:
        return [node["pid"] for node in self._nodes()]

    def stop(self) -> None:
        self._machines.stop()
