"""eraft with TLS for its clients and between its nodes."""

from __future__ import annotations

from pathlib import Path

from bench import certificates
from bench.systems import Eraft
from eraft.tools.cluster_client import admin, credentials
from eraft.tools.cluster_client.status_report import Status
from eraft.tools.supervisor.local_cluster.cluster_file import NodeEntry


class EraftWithTls(Eraft):
    """A local cluster that differs from the plain one only in TLS.

    Three machines of `eraft up` would differ in more. Each would take all CPUs and all memory of
    this machine for its own, and together they would always have three groups.
    """

    def start(self, directory: Path) -> None:
        self._directory = directory / self.name
        certs = directory / f"{self.name}-certs"
        self.login = certificates.make(certs)
        ca, cert, key = certificates.files(certs, certificates.MACHINES[0])
        tls = "--tls-only", "--tls-ca", ca, "--tls-cert", cert, "--tls-key", key
        self._run("start", "--nodes", "3", "--groups", str(self._groups), "--mode", "cluster", *tls)
        self._check_build()

    def _entries(self) -> list[NodeEntry]:
        entries = super()._entries()
        # The cluster's file lends this process a certificate, which the plain systems would refuse.
        credentials.mine.context = None
        return entries

    def _nodes(self) -> list[Status]:
        nodes = []
        for entry in self._entries():
            with admin.Connection(entry.admin, login=self.login) as connection:
                nodes.append(connection.json("STATUS"))
        return nodes
