"""etcd as a benchmarked system."""

from __future__ import annotations

import subprocess
from pathlib import Path
from urllib.request import urlopen

import orjson

from bench import certificates
from bench.clients import HOST, Client, EtcdLoad
from bench.programs import program
from bench.systems import SETTLE_S, SLOTS, START_S, Route, Servers, Target, free_port, wait_until
from eraft.tools.cluster_client.credentials import Credentials

ANSWER_S = 5.0
HTTP_FLAG = "--listen-client-http-urls"
"""Gives HTTP a port of its own, which makes gRPC faster. Old versions lack it."""


class Etcd(Servers):
    """Three members of one cluster. Each has a port for the load, and a plain one for questions."""

    name = title = "etcd"
    client: Client = EtcdLoad()
    login = Credentials()

    def __init__(self, tls: bool = False) -> None:
        super().__init__()
        self._tls = tls

    def start(self, directory: Path) -> None:
        certs = directory / f"{self.name}-certs"
        if self._tls:
            certificates.make(certs)
        usage = subprocess.run([program("etcd"), "--help"], capture_output=True, check=False)
        has_http_flag = HTTP_FLAG.encode() in usage.stdout + usage.stderr
        self._ports = [free_port() for _ in certificates.MACHINES]
        self._http_ports = [free_port() for _ in certificates.MACHINES]
        peers = {name: self._url(free_port()) for name in certificates.MACHINES}
        members = ",".join(f"{name}={peer}" for name, peer in peers.items())
        for name, port, http_port in zip(peers, self._ports, self._http_ports, strict=True):
            url, http_url, peer = self._url(port), f"http://{HOST}:{http_port}", peers[name]
            command = [program("etcd"), "--name", name, "--data-dir", "data"]
            command += ["--advertise-client-urls", url, "--listen-client-urls"]
            command += [url, HTTP_FLAG, http_url] if has_http_flag else [f"{url},{http_url}"]
            command += ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]
            command += ["--initial-cluster", members]
            if self._tls:
                ca, cert, key = certificates.files(certs, name)
                command += ["--cert-file", cert, "--key-file", key, "--peer-trusted-ca-file", ca]
                command += ["--peer-cert-file", cert, "--peer-key-file", key]
            self.run(directory / f"etcd-{name}", command)
        wait_until(self._serves, START_S, lambda: "etcd to start")

    def _url(self, port: int) -> str:
        return f"{'https' if self._tls else 'http'}://{HOST}:{port}"

    def _serves(self) -> bool:
        self.check()
        try:
            return all("leader" in status for status in self._statuses())
        except OSError:
            return False

    def _statuses(self) -> list[dict[str, str]]:
        """Return the status of each member. Its numbers are strings."""
        return [status_of(port) for port in self._http_ports]

    def target(self) -> Target:
        def led() -> Target | None:
            for port, pid, status in zip(self._ports, self.pids(), self._statuses(), strict=True):
                if status["header"]["member_id"] == status.get("leader"):  # type: ignore[index]
                    return Target(port, pid, (pid, int(status["raftTerm"])))
            return None

        return wait_until(led, SETTLE_S, lambda: "etcd to elect a leader")

    def routes(self) -> list[Route]:
        return [Route(0, SLOTS - 1, self.target().port)]

    def settle(self) -> None:
        def applied() -> bool:
            return len({it["raftAppliedIndex"] for it in self._statuses()}) == 1

        wait_until(applied, SETTLE_S, lambda: "the followers of etcd")


def status_of(port: int) -> dict[str, str]:
    """Ask a member's JSON gateway."""
    with urlopen(f"http://{HOST}:{port}/v3/maintenance/status", b"{}", ANSWER_S) as reply:
        found: dict[str, str] = orjson.loads(reply.read())
        return found
