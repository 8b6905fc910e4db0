"""A run: the clusters that some loads and roles need, and a count of each load in each role."""

from __future__ import annotations

import tempfile
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import NamedTuple

from bench.counts.charging import Account
from bench.counts.clusters import TICK_NS, Cluster
from bench.counts.loads import LOADS, Setup
from bench.counts.meters import Meter
from bench.programs import BUILD, say
from eraft.databases import STANDALONE

QUIET_PERIODS = 3
"""Before a load, in which a node writes the rows of the previous load, even those that it holds."""
WARM_UP_NS = TICK_NS // 4


class Role(NamedTuple):
    """A counted server. The server with index 0 leads."""

    title: str
    nodes: int
    """Of eraft; 0 for a Redis."""
    clients_at: int = 0
    counted: int = 0

    def can_run(self, setup: Setup) -> bool:
        if self.nodes <= 1:
            return setup == Setup()
        return not self.clients_at or setup.mode == STANDALONE


REDIS = "redis"
ROLES = {
    "alone": Role("a node without peers", 1),
    "leader": Role("the leader of three nodes, which has the clients", 3),
    "follower": Role("a follower of that leader", 3, counted=1),
    "front": Role("a follower that has the clients", 3, clients_at=1, counted=1),
    "behind": Role("the leader behind that front", 3, clients_at=1),
    REDIS: Role("a Redis without replicas that syncs each write", 0),
}


class Case(NamedTuple):
    load: str
    role: str


Profile = dict[Account, float]
"""The costs of one operation."""
Counts = dict[Case, Profile]


def possible_cases(loads: Iterable[str], roles: list[str]) -> list[Case]:
    return [
        Case(it, role) for it in loads for role in roles if ROLES[role].can_run(LOADS[it].setup)
    ]


@dataclass(slots=True, frozen=True)
class Run:
    """Counts the checkout that `python` runs, with each load for so many ticks."""

    python: str
    meter: Meter
    ticks: int = 1
    progress_prefix: str = ""

    def count(self, cases: list[Case]) -> Counts:
        # A start under valgrind takes longer than a load, so loads share their cluster.
        by_cluster = defaultdict(list)
        for case in cases:
            by_cluster[ROLES[case.role].nodes, LOADS[case.load].setup].append(case)
        counts: Counts = {}
        for (nodes, setup), sharing in by_cluster.items():
            by_load = defaultdict(list)
            for load, role in sharing:
                by_load[load, ROLES[role].clients_at].append(role)
            with self._cluster(nodes, setup, {ROLES[it.role].counted for it in sharing}) as cluster:
                for (load, clients_at), roles in by_load.items():
                    say(f"{self.progress_prefix}counting {load}: {', '.join(roles)}")
                    counts |= self._count_load(cluster, load, clients_at, roles)
        return {case: counts[case] for case in cases}

    @contextmanager
    def _cluster(self, nodes: int, setup: Setup, counted: set[int]) -> Iterator[Cluster]:
        def wrap(index: int, command: list[str]) -> list[str]:
            return self.meter.wrap(command) if index in counted else command

        BUILD.mkdir(exist_ok=True)
        with (
            tempfile.TemporaryDirectory(prefix="counts-", dir=BUILD) as directory,
            closing(Cluster(Path(directory), wrap)) as cluster,
        ):
            if nodes:
                cluster.start_eraft(self.python, nodes, setup)
            else:
                cluster.start_redis()
            yield cluster

    def _count_load(self, cluster: Cluster, load: str, clients_at: int, roles: list[str]) -> Counts:
        servers = {Case(load, it): cluster.servers[ROLES[it].counted] for it in roles}
        connect = partial(cluster.connect, clients_at)
        with closing(LOADS[load].clients_for(cluster, connect)) as clients:
            clients.prepare()
            for _ in range(QUIET_PERIODS):
                cluster.pass_periodic_work()
            clients.run_until(cluster.now_ns + WARM_UP_NS)
            for server in servers.values():
                self.meter.reset(cluster, server)
            operations = clients.run_until(cluster.now_ns + self.ticks * TICK_NS)
            costs = {case: self.meter.read(cluster, server) for case, server in servers.items()}
        return {
            case: {account: cost / operations for account, cost in accounts.items()}
            for case, accounts in costs.items()
        }
