"""The real HAProxy with deploy/haproxy.cfg, in front of a cluster with TLS."""

from __future__ import annotations

import re
import subprocess
from contextlib import ExitStack
from typing import Self

from tests.chaos.cluster import TLS_PORT, ChaosCluster
from tests.chaos.namespaces import SUBNET, run
from tests.cli.local import wait_until
from tests.clients.library import require
from tests.docs.pages import ROOT

CONFIGURATION = ROOT / "deploy/haproxy.cfg"


class Balancer(ExitStack):
    """A context in which HAProxy runs on a host. Only addresses and the CA's path are replaced."""

    def __init__(self, cluster: ChaosCluster, host: str) -> None:
        super().__init__()
        require("haproxy")
        self.address = cluster.network.addresses[host]
        self._prefix = cluster.network.prefix(host)
        self._file, self._log = (
            cluster.directory / f"{host}-haproxy.{it}" for it in ("cfg", "log")
        )
        text = CONFIGURATION.read_text().replace(" 10.0.0.", f" {SUBNET}.")
        self._file.write_text(text.replace("/etc/haproxy/", f"{cluster.directory}/"))

    def __enter__(self) -> Self:
        with self._log.open("w") as log:
            command = [*self._prefix, "haproxy", "-dW", "-db", "-f", self._file]  # -dW: no warnings
            process = self.enter_context(subprocess.Popen(command, stdout=log, stderr=log))
        self.callback(process.kill)
        listing = (*self._prefix, "ss", "-Hltn", f"sport = {TLS_PORT}")
        wait_until(lambda: process.poll() is not None or run(*listing), "HAProxy listens")
        assert process.poll() is None, self._log.read_text()
        return self

    def down(self, backend: str = "ready") -> set[str]:
        """Return the machines that fail the checks of a backend."""
        changes = re.findall(rf"Server {backend}/(\w+) is (UP|DOWN)", self._log.read_text())
        return {name for name, state in dict(changes).items() if state == "DOWN"}
