"""One run: faults one after the other under load, then repairs and a check of the histories."""

from __future__ import annotations

import pickle
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from random import Random

from eraft import databases, limits
from tests.chaos import faults
from tests.chaos.cluster import CLIENTS, ChaosCluster, ChaosNode
from tests.chaos.faults import Fault, Target
from tests.chaos.load import OTHERS, Load, lost
from tests.chaos.pipelining import FlushingClient
from tests.chaos.queues import QUEUE_CLIENTS
from tests.cli.local import wait_until
from tests.linear.checker import Operation, explain

FAULT_S = (1.0, 4.0)
CALM_S = (0.2, 1.0)
OPERATIONS_PER_S = 100
"""A run with fewer operations of known outcome is invalid, ..."""
CLIENT_OPERATIONS_PER_S = 2
"""... and so is a run in which any client has fewer. Three clients are pinned to one node each."""
LEADER_SHARE = 0.7
LOAD_CLIENTS = 12
FLUSHES = 50
"""So many FLUSHALLs are answered at the end of a run."""
LOG_FLAGS = ("--log-retention-bytes", 8 * limits.MIB, "--log-tail-bytes", limits.MIB)
"""Logs that retain little, so that a node that is away for long needs a snapshot."""
FLAGS = ("--balance-interval-s", 3, *LOG_FLAGS)


@dataclass(slots=True)
class Report:
    """The result of a valid run. It passes if `lost` is 0 and `violations` is empty."""

    seed: int
    elapsed_s: float
    faults: Counter[str] = field(default_factory=Counter)
    keys: int = 0
    operations: int = 0
    unknown: int = 0
    refused: int = 0
    lost: int = 0
    counts: Counter[str] = field(default_factory=Counter)
    """How many transactions, scripts and so on are among the operations."""
    jobs: Counter[str] = field(default_factory=Counter)
    """How many jobs each queue has delivered."""
    repeats: int = 0
    violations: list[str] = field(default_factory=list)

    @property
    def passed(self) -> bool:
        return not self.lost and not self.violations

    def __str__(self) -> str:
        named = listed(self.faults)
        return (
            f"seed {self.seed}: {self.faults.total()} faults in {self.elapsed_s:.0f} s ({named})\n"
            f"{self.operations} operations on {self.keys} keys checked, of which {self.unknown} of "
            f"unknown outcome; {self.refused} refused and sent again; lost {self.lost}; "
            f"{len(self.violations)} keys not linearizable or queues wrong\n"
            f"with several commands or a token: {listed(self.counts)}\n"
            f"jobs delivered by blocking pops: {listed(self.jobs)}; {self.repeats} came back"
        )


def listed(counts: Counter[str]) -> str:
    return ", ".join(f"{name} {count}" for name, count in sorted(counts.items()))


def plan(rng: Random) -> Iterator[list[Fault]]:
    """Yield faults without end: first each one once, then pairs and single ones in turn."""
    yield from ([fault] for fault in rng.sample(faults.ALL, len(faults.ALL)))
    while True:
        yield [rng.choice(faults.CUTS), rng.choice(faults.WITH_CUTS)]
        yield [rng.choice(faults.ALL)]


def run(
    directory: Path, seed: int, length_s: float, wanted: list[Fault], mode: str = "cluster"
) -> Report:
    """Inject faults into a new cluster for `length_s` seconds, or until each has happened once.

    With `wanted` only these faults happen, again and again. In standalone mode there are only
    single commands and queues.

    Raises:
        AssertionError: the cluster did not recover, a fault did not happen, a client got an
            impossible reply, the run did too little, or the checker gave up.
    """
    is_standalone = mode == databases.STANDALONE
    with ChaosCluster(directory, *FLAGS, mode=mode) as cluster:
        addresses = [node.client for node in cluster.nodes]
        enter = partial(cluster.network.enter, CLIENTS)
        others = QUEUE_CLIENTS if is_standalone else OTHERS
        load = Load(
            addresses, seed, LOAD_CLIENTS, enter, others=others, is_standalone=is_standalone
        )
        started_s = time.monotonic()
        try:
            counts = inject_faults(cluster, load, Random(seed), length_s, wanted)
            elapsed_s = time.monotonic() - started_s
            cluster.wait_healthy()
            histories = load.histories()
            cluster.wait_delivered()
            jobs, violations = load.check_queues()
            flushed = {} if is_standalone else flush_in_pipelines(load, lambda: None)
        except AssertionError:
            print(cluster.logs())
            raise
    report = Report(
        seed,
        elapsed_s,
        counts,
        refused=load.refused,
        lost=lost(histories),
        counts=load.counts,
        jobs=jobs,
        repeats=load.repeats,
        violations=violations,
    )
    check_histories(report, histories, directory)
    known = report.operations - report.unknown
    assert known >= OPERATIONS_PER_S * elapsed_s, f"invalid: only {known} operations"
    assert load.least >= CLIENT_OPERATIONS_PER_S * elapsed_s, f"invalid: {load.least} of a client"
    assert min(jobs.values()) >= elapsed_s, f"invalid: jobs of {listed(jobs)}"
    check_histories(report, flushed, directory)
    return report


def flush_in_pipelines(ended: Load, meanwhile: Callable[[], object]) -> dict[str, list[Operation]]:
    """Send pipelines with FLUSHALL, after the last reads of a load. Return their histories."""
    clients = (FlushingClient, FlushingClient)
    with Load(ended.addresses, ended.seed, 0, ended.enter, others=clients, name="flushed.") as load:
        meanwhile()
        wait_until(
            lambda: load.failure or load.counts["flushes"] >= FLUSHES, "flushes are answered"
        )
    assert not load.failure, load.failure
    return load.histories()


def inject_faults(
    cluster: ChaosCluster, load: Load, rng: Random, length_s: float, wanted: list[Fault]
) -> Counter[str]:
    """Inject one fault after the other under load. Return how often each happened."""
    planned = plan(rng) if not wanted else ([rng.choice(wanted)] for _ in iter(int, 1))
    due = len(wanted or faults.ALL)
    counts = Counter[str]()
    started_s = time.monotonic()
    with load:
        load.wait_progress()
        while time.monotonic() < started_s + length_s or counts.total() < due:
            happening = next(planned)
            at_s = time.monotonic() - started_s
            print(f"{at_s:6.1f} s  {inject(cluster, load, happening, rng)}", flush=True)
            counts.update(fault.__name__ for fault in happening)
    assert not load.failure, load.failure
    return counts


def inject(cluster: ChaosCluster, load: Load, happening: list[Fault], rng: Random) -> str:
    """Inject faults at the same time, and wait until the cluster recovers. Return a summary."""
    load.pass_time(rng.uniform(*CALM_S))
    duration_s = rng.uniform(*FAULT_S)
    names, failed, began_s = [], [], time.monotonic()
    gids = cluster.groups()  # now: during the first fault, the node that is asked may be cut off
    with ExitStack() as stack:
        for fault in happening:
            target = Target(cluster, draw_victim(cluster, gids, rng), rng)
            names.append(f"{fault.__name__} {target.victim.name}")
            failed.append(faults.failed_nodes(fault, target, is_alone=len(happening) == 1))
            stack.enter_context(fault(target))
        before = load.answered().total()
        load.pass_time(duration_s)
        answered = load.answered().total() - before
    healed_s = time.monotonic()
    load.wait_progress()
    cluster.wait_healthy()
    for nodes in failed:
        load.note_outage(nodes, began_s)
    recovered_s = time.monotonic() - healed_s
    summary = " and ".join(names)
    return f"{summary}: {duration_s:.1f} s, {answered} answered, healthy after {recovered_s:.1f} s"


def draw_victim(cluster: ChaosCluster, gids: list[int], rng: Random) -> ChaosNode:
    """Choose a node, often the leader of a group."""
    found = None
    if rng.random() < LEADER_SHARE:
        found = cluster.leader(rng.choice((0, *gids)))
    return found or rng.choice([node for node in cluster.nodes if node.running])


def check_histories(
    report: Report,
    histories: dict[str, list[Operation]],
    directory: Path,
    check: Callable[[list[Operation]], str] = explain,
) -> None:
    """Check the histories, add to the report, and save histories that are not linearizable."""
    report.keys += len(histories)
    report.operations += sum(map(len, histories.values()))
    report.unknown += sum(not op.known for history in histories.values() for op in history)
    with ProcessPoolExecutor() as pool:
        for key, found in zip(histories, pool.map(check, histories.values()), strict=True):
            if found:
                file = directory / f"{key}.pickle"
                file.write_bytes(pickle.dumps(histories[key]))
                report.violations.append(
                    f"the history of {key}, kept in {file}, is not linearizable:\n{found}"
                )
