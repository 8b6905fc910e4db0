"""Apache Kvrocks as a benchmarked system."""

from __future__ import annotations

from bench.clients import HOST
from bench.programs import program
from bench.systems import Redis


class Kvrocks(Redis):
    """A primary that syncs RocksDB's log for each write, with two asynchronous replicas."""

    def __init__(self) -> None:
        super().__init__("kvrocks", "Kvrocks+2", replicas=2, server="kvrocks")

    def _command(self, index: int, port: int) -> list[str]:
        command = [program(self._server), "--bind", HOST, "--port", str(port), "--dir", "data"]
        command += ["--log-dir", "stdout", "--rocksdb.write_options.sync", "yes"]
        if index:
            command += ["--slaveof", f"{HOST} {self._ports[0]}"]
        return command
