"""Buckets move between groups while nodes fail, under raw clients and stock client libraries.

Each step starts one action on the config table and then, mostly, a fault. Afterwards everything is
repaired, and all buckets have to arrive where the table wants them.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable
from functools import partial
from pathlib import Path
from random import Random

from eraft import limits
from eraft.types import BUCKETS
from tests.allowed_skips import report_skip
from tests.chaos import faults
from tests.chaos.cluster import CLIENTS, ChaosCluster
from tests.chaos.faults import Fault, Target
from tests.chaos.fill import VALUE_BYTES, fill
from tests.chaos.load import OTHERS, Load, lost
from tests.chaos.pipelining import MoveChasingClient
from tests.chaos.run import FLAGS, Report, check_histories, draw_victim, flush_in_pipelines
from tests.clients.library import LIBRARIES, Missing, build
from tests.clients.load import Failure, StockLoad, explain_stock

LOAD_CLIENTS = 8
KEYS = 24
MAX_GROUPS = 5
MAX_RUNS = 3
FILLED_BYTES = 16 * limits.MIB
"""Enough that a move takes a while at the lower rates."""
RATES_BYTES_PER_S = (0, 2_000_000, 8_000_000)
BEFORE_FAULT_S = (0.0, 0.5)
FAULT_S = (0.5, 3.0)
SETTLE_S = 1.0
"""For so long after a fault, libraries may still find broken connections in their pools."""
CALM_SHARE = 0.3
"""The share of steps without a fault. In these no error may reach an application."""
FAULTS: list[Fault] = [
    faults.kill,
    faults.stop,
    faults.kill_all,
    faults.pause,
    faults.sleep_and_wake_alone,
    faults.power_cut,
    *faults.CUTS,
]


# Actions. Each returns what it did.


def add_group(cluster: ChaosCluster, rng: Random) -> str:
    table = cluster.table()
    gid = max([*map(int, table["groups"]), *table["removed_groups"]]) + 1
    cluster.ask("JOIN", gid, *(node.node_id for node in cluster.nodes))
    cluster.ask("REBALANCE")
    return f"group {gid} joins"


def remove_group(cluster: ChaosCluster, rng: Random) -> str:
    gid = rng.choice(cluster.groups())
    cluster.ask("LEAVE", gid)
    return f"group {gid} leaves"


def rebalance(cluster: ChaosCluster, rng: Random) -> str:
    gid, weight = rng.choice(cluster.groups()), rng.randint(1, 5)
    cluster.ask("WEIGHT", gid, weight)
    cluster.ask("REBALANCE")
    return f"group {gid} gets weight {weight}"


def move(cluster: ChaosCluster, rng: Random) -> str:
    """Move a few ranges of buckets to a group: more would leave the table with hundreds of them."""
    gid = rng.choice(cluster.groups())
    others = [(start, end) for start, end, owner in cluster.table()["buckets"] if owner != gid]
    runs = []
    for start, end in rng.sample(others, min(MAX_RUNS, len(others))):
        first = rng.randint(start, end)
        runs.append(f"{first}-{min(end, first + rng.choice((0, 100, BUCKETS)))}")
    if runs:
        cluster.ask("MOVE", gid, *runs)
    return f"buckets {' '.join(runs)} move to group {gid}"


def cancel(cluster: ChaosCluster, rng: Random) -> str:
    """Move buckets, and cancel that for some of them a moment later."""
    done = move(cluster, rng)
    time.sleep(rng.uniform(*BEFORE_FAULT_S))
    start = rng.randrange(BUCKETS)
    end = rng.randrange(start, BUCKETS)
    cluster.ask("CANCEL", f"{start}-{end}")
    return f"{done}, which is cancelled for {start}-{end}"


Action = Callable[[ChaosCluster, Random], str]


def draw_action(cluster: ChaosCluster, rng: Random) -> Action:
    actions = [rebalance, move, cancel]
    count = len(cluster.groups())
    if count < MAX_GROUPS:
        actions += [add_group]
    if count > 2:
        actions += [remove_group]
    return rng.choice(actions)


# Runs


def run(directory: Path, seed: int, length_s: float, wanted: list[Fault]) -> Report:
    """Move buckets for `length_s` seconds. With `wanted` only these faults happen.

    Raises:
        AssertionError: buckets did not arrive, an application got an error without a fault, or one
            of the reasons of `run.run`.
    """
    libraries = available()  # this may download them, which the cluster's network does not allow
    with ChaosCluster(directory, *FLAGS) as cluster:
        addresses = [node.client for node in cluster.nodes]
        fill(addresses, FILLED_BYTES // VALUE_BYTES)
        enter = partial(cluster.network.enter, CLIENTS)
        raw = Load(addresses, seed, LOAD_CLIENTS, enter, KEYS, (*OTHERS, MoveChasingClient))
        stock = StockLoad(
            addresses,
            directory / "clients.log",
            seed,
            names=libraries,
            prefix=tuple(cluster.network.prefix(CLIENTS)),
        )
        steps = Steps(cluster, raw, stock, Random(seed), wanted or FAULTS)
        started_s = time.monotonic()
        try:
            with raw, stock:
                while time.monotonic() < started_s + length_s:
                    print(f"{time.monotonic() - started_s:6.1f} s  {steps.next()}", flush=True)
            elapsed_s = time.monotonic() - started_s
            cluster.wait_healthy()
            histories = raw.histories()
            cluster.wait_delivered()
            jobs, violations = raw.check_queues()
            flushed = flush_in_pipelines(raw, partial(move_and_wait, cluster, Random(seed)))
        except AssertionError:
            print(cluster.logs())
            raise
    report = Report(
        seed,
        elapsed_s,
        steps.counts,
        refused=raw.refused,
        lost=lost(histories),
        counts=raw.counts,
        jobs=jobs,
        repeats=raw.repeats,
        violations=violations,
    )
    check_histories(report, histories, directory)
    check_histories(report, flushed, directory)
    check_histories(report, stock.histories(), directory, explain_stock)
    assert not stock.crash, stock.crash
    errors = Counter(f"{it.library}: {it.error}" for it in stock.failures)
    print(f"{stock.answered} commands of stock clients; errors: {dict(errors) or 'none'}")
    return report


def move_and_wait(cluster: ChaosCluster, rng: Random) -> None:
    move(cluster, rng)
    cluster.wait_moved()


def available() -> tuple[str, ...]:
    """Return the libraries that can be had here, and print the others."""
    found = []
    for name in LIBRARIES:
        try:
            build(name)
            found.append(name)
        except Missing as why:
            report_skip(name, str(why))
    return tuple(found)


class Steps:
    """The steps of a run, each with an action, and perhaps a fault."""

    def __init__(
        self, cluster: ChaosCluster, raw: Load, stock: StockLoad, rng: Random, wanted: list[Fault]
    ) -> None:
        self.counts = Counter[str]()
        self._cluster = cluster
        self._raw = raw
        self._stock = stock
        self._rng = rng
        self._faults = wanted
        self._broken_s: list[tuple[float, float]] = []

    def next(self) -> str:
        """Do one step and wait until everything is as it should be. Return a summary."""
        rng, cluster = self._rng, self._cluster
        self._raw.wait_progress()
        cluster.ask("RATE", rng.choice(RATES_BYTES_PER_S))
        action = draw_action(cluster, rng)
        self.counts[action.__name__] += 1
        begun_s = time.monotonic()
        summary = action(cluster, rng)
        broken_s = time.monotonic() + rng.uniform(*BEFORE_FAULT_S)
        calm = rng.random() < CALM_SHARE
        if not calm:
            self._raw.pass_time(broken_s - time.monotonic())
            fault, failed = self._break()
            summary += f"; {fault}"
        self._raw.wait_progress()
        cluster.ask("RATE", 0)
        cluster.wait_moved()
        moved_s = time.monotonic()
        cluster.wait_healthy()
        if not calm:
            self._broken_s.append((broken_s, time.monotonic() + SETTLE_S))
            self._raw.note_outage(failed, broken_s)
        assert not self._stock.crash, self._stock.crash
        unexplained = [str(it) for it in self._stock.failures if not self._explained(it)]
        assert not unexplained, "\n".join([summary, *unexplained[:20]])
        return f"{summary}; all moved after {moved_s - begun_s:.1f} s"

    def _break(self) -> tuple[str, list[str]]:
        """Let a fault happen for a while. Return a summary, and the nodes that have failed."""
        rng = self._rng
        fault = rng.choice(self._faults)
        target = Target(self._cluster, draw_victim(self._cluster, self._cluster.groups(), rng), rng)
        self.counts[fault.__name__] += 1
        with fault(target):
            self._raw.pass_time(rng.uniform(*FAULT_S))
        return f"{fault.__name__} {target.victim.name}", faults.failed_nodes(fault, target)

    def _explained(self, failure: Failure) -> bool:
        """Whether a fault happened during a command that failed, or its library is to blame."""
        return failure.expected or any(
            failure.called_s < end_s and failure.returned_s > start_s
            for start_s, end_s in self._broken_s
        )
