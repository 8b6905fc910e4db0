"""RedisRaft as a benchmarked system: a module for Redis that gives eraft's guarantee."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

from bench.clients import HOST
from bench.programs import program
from bench.systems import START_S, Redis, free_port, wait_until
from eraft.errors import ConfigError, EraftError
from eraft.tools.cluster_client import admin

REDISRAFT = "redisraft"
NODES = 3
OLDEST_REDIS = (7, 2)
"""The module calls functions that older servers lack."""


class RedisRaft(Redis):
    """Three nodes with the module's defaults: they sync their logs, and reads ask a majority.

    The first node bootstraps the cluster and leads it. A follower answers with a redirection, which
    fails the run.
    """

    def __init__(self, module: Path, server: str) -> None:
        """ConfigError if the module is missing, or the server is too old for it."""
        if not module.is_file():
            raise ConfigError(f"--redisraft: {module} is no file; name the built redisraft.so")
        # The servers run in directories of their own.
        self._module = module.absolute()
        if shutil.which(server) is None:
            raise ConfigError(f"--redisraft-server: {server} is no program that you can run")
        server = str(Path(program(server)).absolute())
        _check_version(server)
        super().__init__(REDISRAFT, "RedisRaft", replicas=NODES - 1, server=server)

    def start(self, directory: Path) -> None:
        for index in range(NODES):
            port = free_port()
            self.run(directory / f"{self.name}-{index}", self._command(index, port))
            self._ports.append(port)
        wait_until(self._listens, START_S, lambda: f"{self.title} to start")
        first, *others = self._ports
        _call(first, "RAFT.CLUSTER", "INIT")
        for port in others:
            _call(port, "RAFT.CLUSTER", "JOIN", f"{HOST}:{first}")
        wait_until(self._serves, START_S, lambda: f"{self.title} to have {NODES} voters")

    def _command(self, index: int, port: int) -> list[str]:
        command = [self._server, "--bind", HOST, "--port", str(port)]
        return [*command, "--loadmodule", str(self._module), "--raft.addr", f"{HOST}:{port}"]

    def _listens(self) -> bool:
        self.check()
        try:
            for port in self._ports:
                _call(port, "PING")
        except EraftError:
            return False
        return True

    def _serves(self) -> bool:
        self.check()
        return all(_raft_info(port, "num_voting_nodes") == NODES for port in self._ports)

    def settle(self) -> None:
        def applied() -> bool:
            last_index = _raft_info(self._ports[0], "current_index")
            return all(_raft_info(port, "last_applied_index") == last_index for port in self._ports)

        wait_until(applied, START_S, lambda: f"the followers of {self.title}")


def _check_version(server: str) -> None:
    done = subprocess.run([server, "--version"], capture_output=True, text=True, check=False)
    found = re.search(r"\bv=(\d+)\.(\d+)", done.stdout)
    if found is None or (int(found[1]), int(found[2])) < OLDEST_REDIS:
        wanted = ".".join(map(str, OLDEST_REDIS))
        raise ConfigError(
            f"RedisRaft needs Redis {wanted} or newer, which {server} is not: "
            "name one with --redisraft-server"
        )


def _call(port: int, *command: str) -> Any:
    with admin.Connection(f"{HOST}:{port}", answer_s=START_S) as connection:
        return connection.call(*command)


def _raft_info(port: int, field: str) -> int:
    """Return a number of `INFO raft`."""
    found = re.search(rf"\braft_{field}:(\d+)", _call(port, "INFO", "raft").decode())
    assert found is not None
    return int(found[1])
