"""Apache Kvrocks as a benchmarked system."""

from __future__ import annotations

from bench.clients import HOST
from bench.programs import program
from bench.systems import Redis, free_port


class Kvrocks(Redis):
    """A primary that syncs RocksDB's log for each write, with two asynchronous replicas."""

    def __init__(self, tls: bool = False) -> None:
        super().__init__("kvrocks", "Kvrocks+2", replicas=2, server="kvrocks", tls=tls)

    def _command(self, index: int, port: int) -> list[str]:
        command = [program(self._server), "--bind", HOST, "--dir", "data", "--log-dir", "stdout"]
        command += ["--rocksdb.write_options.sync", "yes"]
        # Its plain port cannot be turned off.
        command += ["--port", str(free_port() if self._tls else port)]
        command += self._tls_arguments(index, port)
        if index:
            command += ["--slaveof", f"{HOST} {self._ports[0]}"]
        return command
