"""Apache Kvrocks as a benchmarked system."""

from __future__ import annotations

from bench.clients import HOST
from bench.programs import program
from bench.systems import Redis, free_port


class Kvrocks(Redis):
    """A primary that syncs RocksDB's log for each write, with two asynchronous replicas.

    Only its clients speak TLS: with TLS a replica of 2.14 often hangs in its handshake.
    """

    def __init__(self, tls: bool = False) -> None:
        super().__init__("kvrocks", "Kvrocks+2", replicas=2, server="kvrocks", tls=tls)
        self._plain_ports: list[int] = []

    def _command(self, index: int, port: int) -> list[str]:
        command = [program(self._server), "--bind", HOST, "--dir", "data", "--log-dir", "stdout"]
        command += ["--rocksdb.write_options.sync", "yes"]
        self._plain_ports.append(free_port() if self._tls else port)
        command += ["--port", str(self._plain_ports[index])]
        if self._tls:
            command += self._tls_arguments(index, port)
        if index:
            command += ["--slaveof", f"{HOST} {self._plain_ports[0]}"]
        return command
