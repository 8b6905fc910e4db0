"""One run of a benchmark: its load, and the throughput, latency and CPU time that it finds."""

import asyncio
import os
import socket
import sys
import time
from collections.abc import Awaitable, Sequence
from dataclasses import dataclass
from math import inf
from pathlib import Path
from random import Random
from typing import Any

import uvloop

from eraft._impl import hashing
from eraft.databases import STANDALONE
from eraft.errors import ConfigError
from eraft.tools.bench import jobs, operations, own_clusters, reports
from eraft.tools.bench.jobs import JOBS, Job, JobEncoder
from eraft.tools.bench.load_generator import LoadGenerator, Outcome, StandaloneTopology, Topology
from eraft.tools.bench.operations import OPERATIONS, Encoder, Operation
from eraft.tools.bench.reports import Report
from eraft.tools.cluster_client import admin, credentials, status_report
from eraft.tools.failures import CommandFailed, restated
from eraft.tools.settings import address
from eraft.tools.terminal import progress_line

DEFAULT_SECONDS = 5.0
PERCENTILES = (0.5, 0.99, 0.999)
PROGRESS_S = 0.2
BAR_CHARS = 30
FILL_CLIENTS, FILL_PIPELINE = 16, 64
WARM_UP_S = 1.0
VALUE_BYTES = 64


@dataclass(slots=True, frozen=True)
class Load:
    """The flags that describe a load. None stands for a default that depends on the others."""

    ops: Sequence[str] = ("set", "get")
    clients: int = 64
    pipeline: int = 1
    keys: int = 10_000
    value_bytes: int | None = None
    zipf: float | None = None
    rate: int | None = None
    requests: int | None = None
    seconds: float = DEFAULT_SECONDS
    warm_up: float | None = None


def on_keys(names: Sequence[str]) -> list[Operation]:
    """Return the operations of those names that are not jobs."""
    return [operations.named(name) for name in names if name not in JOBS]


def compare(load: Load) -> dict[str, Report]:
    """Return the report of each implementation, measured on a cluster of its own."""
    own_clusters.check()
    found = {}
    for impl, title in reports.IMPLS.items():
        print(f"measuring a cluster of 3 nodes, {title} ...", file=sys.stderr, flush=True)
        with own_clusters.running(impl) as status:
            found[impl] = measure(status, load, impl)
    return found


def measure(status: status_report.Status, load: Load, impl: str | None) -> Report:
    """Load the cluster that has this status, and return the report."""
    nodes = measurable([node for node in status["nodes"] if "error" not in node], impl)
    topology = topology_of(status, nodes)
    topology.direct = status_report.direct(nodes)
    topology.learn()
    bench = Bench(load, topology, local_pids(nodes))
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        rows = runner.run(bench.run())
    return {
        "impl": "+".join(sorted({node["impl"] for node in nodes})),
        "nodes": len(nodes),
        "clients": load.clients,
        "pipeline": load.pipeline,
        "keys": load.keys,
        "value_bytes": bench.value_bytes,
        "tls": credentials.mine.context is not None,
        "rate_per_s": load.rate,
        "warm_up_s": bench.warm_up_s,
        "operations": rows,
    }


def topology_of(status: status_report.Status, nodes: list[dict[str, Any]]) -> Topology:
    """Return where commands go: in standalone mode, to the leader of database 0."""
    if status["mode"] != STANDALONE:
        return Topology(client_addresses(nodes))
    leader = next((it["leader"] for it in status["groups"] if 0 in it["databases"]), None)
    leader_first = sorted(nodes, key=lambda it: it["node_id"] != leader)
    return StandaloneTopology(client_addresses(leader_first))


def client_addresses(nodes: list[dict[str, Any]]) -> list[str]:
    """Return the addresses for clients, those with TLS if this program speaks it."""
    plain = credentials.mine.context is None
    found = [where for node in nodes if (where := node.get("client" if plain else "client_tls"))]
    if found:
        return found
    if plain:
        raise ConfigError("the nodes accept only TLS clients: give --tls-ca")
    raise ConfigError("--tls-ca: no node has a port for clients with TLS (the setting client_tls)")


def measurable(nodes: list[dict[str, Any]], impl: str | None) -> list[dict[str, Any]]:
    """Return the nodes; ConfigError if their build would give misleading results."""
    for node in nodes:
        name = f"node {node['node_id']}"
        if node["traced"]:
            raise ConfigError(
                f"{name} runs a build with line tracing, which must not be measured: "
                "build again without ERAFT_TRACE"
            )
        if impl is not None and node["impl"] != impl:
            raise ConfigError(f"{name} runs the implementation {node['impl']}, not {impl}")
    return nodes


def local_pids(nodes: list[dict[str, Any]]) -> list[int]:
    """Return the process ids of the nodes, or none unless all of them run on this machine."""
    told, direct = [it["client"] or it["client_tls"] for it in nodes], status_report.direct(nodes)
    addresses = [direct.get(it, it) for it in told]
    if all(is_here(address.parse(where, "client address")[0]) for where in addresses):
        return [node["pid"] for node in nodes]
    return []


def is_here(host: str) -> bool:
    """Whether an address is one of this machine's own."""
    try:
        found = socket.getaddrinfo(host, 0, type=socket.SOCK_STREAM)[0]
        with socket.socket(found[0], socket.SOCK_STREAM) as probe:
            probe.bind(found[4])
    except OSError:
        return False
    return True


def cpu_s(pids: Sequence[int]) -> float:
    """Return the user and system time that the processes have used so far."""
    used_s = 0.0
    for pid in pids:
        with restated(OSError, CommandFailed, f"process {pid} of a node is gone"):
            used_s += stat_cpu_s(Path(f"/proc/{pid}/stat").read_text())
    return used_s


def stat_cpu_s(stat: str) -> float:
    """Return the user and system time in the `stat` file of a process or thread."""
    fields = stat.rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def waited_s() -> float:
    """Return how long this thread has waited for a core so far, 0 if the kernel does not tell."""
    try:
        return int(Path("/proc/thread-self/schedstat").read_text().split()[1]) / 1e9
    except OSError:
        return 0.0


class Bench:
    """The operations of one `eraft bench`, measured one after the other."""

    def __init__(self, load: Load, topology: Topology, pids: list[int]) -> None:
        self._load = load
        self._topology = topology
        self._pids = pids
        ycsb = any(it.ycsb for it in on_keys(load.ops))
        self.value_bytes = load.value_bytes or (
            operations.YCSB_VALUE_BYTES if ycsb else VALUE_BYTES
        )
        usual_s = 0.0 if load.requests else min(WARM_UP_S, load.seconds)
        self.warm_up_s = usual_s if load.warm_up is None else load.warm_up

    async def run(self) -> list[dict[str, Any]]:
        names = self._load.ops
        rows = []
        filled = False
        for position, name in enumerate(names):
            if not filled and any(it.reads for it in on_keys(names[position:])):
                await self._fill()
                filled = True
            # Two runs send the same commands, but no operation repeats the keys of the one before.
            rows.append(await self._measure(name, Random(position + 1)))
            filled = filled and name != "del"
        return rows

    async def _fill(self) -> None:
        keys = self._load.keys
        encoder = Encoder(OPERATIONS["set"], self.value_bytes, Random(0))
        generator = LoadGenerator(
            self._topology, encoder, iter(range(keys)), FILL_CLIENTS, FILL_PIPELINE, keys, None
        )
        await with_progress("fill", generator, generator.run())
        if generator.outcome.errors:
            raise CommandFailed(f"the keys could not be written: {dict(generator.outcome.errors)}")

    async def _measure(self, name: str, chance: Random) -> dict[str, Any]:
        load, pushes, usual = self._load, None, 0.0
        encoder: Encoder | JobEncoder
        if job := JOBS.get(name):
            self._prepare(job)
            encoder = JobEncoder(job, self.value_bytes, chance)
            pushes = encoder.pushes() if job.push else None
        else:
            encoder = Encoder(operations.named(name), self.value_bytes, chance)
            usual = operations.YCSB_ZIPF if encoder.operation.ycsb else 0.0
        zipf = usual if load.zipf is None else load.zipf
        generator = LoadGenerator(
            self._topology,
            encoder,
            operations.key_numbers(load.keys, zipf, chance),
            load.clients,
            load.pipeline,
            load.requests,
            None if load.requests else load.seconds,
            load.rate or inf,
            pushes,
        )
        if self.warm_up_s:
            await with_progress("warm-up", generator, generator.warm_up(self.warm_up_s))
        before = self._times_s()
        await with_progress(name, generator, generator.run())
        own_s, wait_s, *nodes_s = (b - a for a, b in zip(before, self._times_s(), strict=True))
        return {**report_row(name, generator.outcome, nodes_s, own_s, wait_s), "zipf": zipf}

    def _prepare(self, job: Job) -> None:
        topology = self._topology
        topology.learn()
        # A node passes the scripts on to the others.
        leader = topology.owners[hashing.bucket_of(job.prefix.encode())]
        with admin.Connection(topology.direct.get(leader, leader)) as connection:
            jobs.prepare(job, connection)

    def _times_s(self) -> list[float]:
        return [time.process_time(), waited_s(), *(cpu_s([pid]) for pid in self._pids)]


def report_row(
    name: str, outcome: Outcome, nodes_cpu_s: list[float], own_cpu_s: float, own_wait_s: float
) -> dict[str, Any]:
    """Return one row of the report."""
    done = max(1, outcome.finished)
    nodes_us = [used_s / done * 1e6 for used_s in nodes_cpu_s]
    p50_s, p99_s, p999_s = outcome.latencies.percentiles_s(PERCENTILES)
    return {
        "op": name,
        "operations": outcome.finished,
        "elapsed_s": round(outcome.elapsed_s, 3),
        "ops_per_s": round(outcome.finished / max(outcome.elapsed_s, 1e-9), 1),
        "p50_ms": round(p50_s * 1e3, 3),
        "p99_ms": round(p99_s * 1e3, 3),
        "p999_ms": round(p999_s * 1e3, 3),
        "nodes_cpu_us_per_op": round(sum(nodes_us), 2) if nodes_us else None,
        "busiest_cpu_us_per_op": round(max(nodes_us), 2) if nodes_us else None,
        "bench_cpu_share": round(own_cpu_s / max(outcome.elapsed_s, 1e-9), 2),
        "bench_wait_share": round(own_wait_s / max(outcome.elapsed_s, 1e-9), 2),
        "bench_late_ms": round(outcome.late_s / done * 1e3, 3),
        "retries": outcome.retries,
        "errors": dict(outcome.errors),
    }


async def with_progress(name: str, generator: LoadGenerator, work: Awaitable[object]) -> None:
    """Wait for the generator's work, with a progress bar if standard error is a terminal."""
    if not sys.stderr.isatty():
        await work
        return
    shower = asyncio.get_running_loop().create_task(show(name, generator))
    try:
        await work
    finally:
        shower.cancel()
        progress_line.clear()


async def show(name: str, generator: LoadGenerator) -> None:
    before = 0
    while True:
        await asyncio.sleep(PROGRESS_S)
        done = generator.outcome.finished
        bar = "#" * round(generator.share_done * BAR_CHARS)
        rate = (done - before) / PROGRESS_S
        progress_line.show(f"{name:>7} [{bar:.<{BAR_CHARS}}] {done:,} done, {rate:,.0f}/s")
        before = done
