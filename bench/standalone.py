"""Benchmarks of standalone mode: the cost of the relay, and the delay of a failover."""

from __future__ import annotations

import os
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median

from bench import mix_client
from bench.clients import HOST, KEYS, VALUE_BYTES, LoadFailed
from bench.goals import Figure, Figures, Goal
from bench.mixes import ALTERNATING, GETS, SETS, Mix, Setup, ratio
from bench.systems import SETTLE_S, SLOTS, Eraft, Route, Store
from eraft.tools.cluster_client import admin

SETUP = Setup(groups=1, keys=KEYS, value_bytes=VALUE_BYTES)
RUN_S, MIN_RUN_S, WARM_UP_S = 1.5, 0.2, 0.2
KILLS = 5
ELECTION_POLL_S = 0.005


class Standalone(Eraft):
    """A cluster in standalone mode with one group. The load goes to its leader."""

    def __init__(
        self, name: str = "eraft", title: str = "eraft", python: str = sys.executable
    ) -> None:
        super().__init__(name, title, "cython", python)

    def start(self, directory: Path) -> None:
        self._directory = directory / self.name
        self._run("start", "--nodes", "3", "--groups", "1", "--mode", "standalone")
        self._check_build()

    def routes(self) -> list[Route]:
        return [Route(0, SLOTS - 1, self.target().port)]

    def followers(self) -> dict[int, str]:
        """Return the admin addresses of the nodes that do not lead, by their client ports."""
        leader = self.target().pid
        nodes = [node for node in self._nodes() if node["pid"] != leader]
        return {int(node["client"].rpartition(":")[2]): node["admin"] for node in nodes}

    def restart(self) -> None:
        """Start the nodes that were killed."""
        self._run("start")
        self.settle()


class Relayed(Standalone):
    """The same cluster, with the load at a node that does not lead."""

    def routes(self) -> list[Route]:
        return [Route(0, SLOTS - 1, min(self.followers()))]


def measure_loads(goals: dict[str, Goal], store: Store, scale: float) -> Figures:
    """Return the CPU time of SET and GET, with these goals, and the speed of mixed pipelines."""

    def run(requests: tuple[str, ...], clients: int, pipeline: int) -> mix_client.Run:
        mix = Mix("", "", requests, SETUP, clients, pipeline)
        return mix_client.run(store, mix, max(MIN_RUN_S, RUN_S * scale), WARM_UP_S)

    mix_client.fill(store, SETUP)
    figures = {}
    for op, requests in ("SET", SETS), ("GET", GETS):
        for load, pipeline in ("64", 1), ("64xP16", 16):
            figure = Figure(f"{op}@{load}, CPU us", goals.get(op), relative=True)
            figures[figure] = run(requests, 64, pipeline).cpu_us_per_op
    for title, requests in ("SET:GET 1:10", ratio(1, 10)), ("SET and GET in turn", ALTERNATING):
        figure = Figure(f"{title}, 16xP16, per second", Goal(1, at_least=True), relative=True)
        figures[figure] = run(requests, 16, 16).ops_per_s
    return figures


def measure_failover(cluster: Standalone, scale: float) -> Figures:
    """Return the time from the SIGKILL of a leader to its successor, and to the next reply."""
    elections_ms, replies_ms = zip(
        *(_fail_over(cluster) for _ in range(max(1, round(KILLS * scale)))), strict=True
    )
    beyond_ms = [reply - election for election, reply in zip(elections_ms, replies_ms, strict=True)]
    return {
        Figure("SIGKILL to a new leader, ms"): median(elections_ms),
        Figure("SIGKILL to the reply of a SET, ms"): median(replies_ms),
        Figure("  beyond the election, at most", Goal(100)): max(beyond_ms),
    }


def _fail_over(cluster: Standalone) -> tuple[float, float]:
    """Kill the leader. Return the ms until another leads, and until both others have replied."""

    def write(port: int) -> float:
        with admin.Connection(f"{HOST}:{port}", answer_s=SETTLE_S) as connection:
            connection.call("SET", "key", "value")
        return time.perf_counter()

    def leads(address: str) -> bool:
        groups = admin.ask(address, "STATUS")["groups"]
        return any(it["gid"] == cluster.GID and it["role"] == "leader" for it in groups)

    cluster.restart()
    followers = cluster.followers()
    os.kill(cluster.target().pid, signal.SIGKILL)
    killed_s = time.perf_counter()
    with ThreadPoolExecutor() as pool:
        replies_s = pool.map(write, followers)
        while not any(map(leads, followers.values())):
            if time.perf_counter() > killed_s + SETTLE_S:
                raise LoadFailed("no leader was elected")
            time.sleep(ELECTION_POLL_S)
        return (time.perf_counter() - killed_s) * 1e3, (max(replies_s) - killed_s) * 1e3
