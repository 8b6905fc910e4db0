"""One run of a benchmark: its load, and the throughput, latency and CPU time that it finds.

An operation is either a command on numbered keys (`OPERATIONS`), or a *job*: the commands that
count as one operation of a queue or a script (`JOBS`). An `impl` is an implementation of the nodes,
compiled or pure Python.
"""

import asyncio
import os
import socket
import sys
import time
from collections.abc import Awaitable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from math import inf
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

import uvloop

from eraft._impl import hashing
from eraft.databases import STANDALONE
from eraft.errors import ConfigError, EraftError
from eraft.tools.bench import interrupts, jobs, operations, own_clusters, reports, returning_jobs
from eraft.tools.bench.jobs import JOBS, Job, JobEncoder
from eraft.tools.bench.load_generator import LoadGenerator, Outcome, StandaloneTopology, Topology
from eraft.tools.bench.operations import OPERATIONS, Encoder, Operation
from eraft.tools.bench.reports import Report
from eraft.tools.bench.run_keys import RunKeys
from eraft.tools.cluster_client import admin, credentials, status_report
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.failures import CommandFailed, restated
from eraft.tools.settings import address
from eraft.tools.terminal import progress_line

DEFAULT_SECONDS = 5.0
PERCENTILES = (0.5, 0.99, 0.999)
PROGRESS_S = 0.2
BAR_CHARS = 30
FILL_CLIENTS = 16
FILL_PIPELINE = 64
WARM_UP_S = 1.0
VALUE_BYTES = 64
DEFAULT_OPS = ("set", "get")
STANDALONE_OPS = (*DEFAULT_OPS, "list")
"""Standalone mode is that of job libraries, so its default includes a queue."""


@dataclass(slots=True, frozen=True)
class Load:
    """The flags that describe a load. None stands for a default that depends on the others."""

    ops: Sequence[str] = ()
    """Empty for the default of the cluster's mode."""
    clients: int = 64
    pipeline: int = 1
    keys: int = 10_000
    value_bytes: int | None = None
    zipf: float | None = None
    """The exponent of the keys' Zipf distribution; with 0, all keys are equally likely."""
    rate: int | None = None
    """Operations per second. With None, the load runs as fast as it can."""
    requests: int | None = None
    """If set, each measurement ends after so many operations, and `seconds` does not limit it."""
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
    """Load the cluster that has this status, delete the keys of the load, and return the report."""
    nodes = measurable([node for node in status["nodes"] if "error" not in node], impl)
    require_majorities(status)
    if status["mode"] == STANDALONE:
        warn_of_size(status)
    if not load.ops:
        load = replace(load, ops=STANDALONE_OPS if status["mode"] == STANDALONE else DEFAULT_OPS)
    topology = topology_of(status, nodes)
    # Some nodes may have to be dialled at another address than they advertise.
    topology.direct = status_report.direct(nodes)
    topology.learn()
    bench = Bench(load, topology, admin_ports(status), local_pids(nodes))
    rows = bench.run()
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
        "mode": status["mode"],
        "nodes_down": nodes_down(status),
        "keys_deleted": bench.are_keys_deleted,
    }


def require_majorities(status: status_report.Status) -> None:
    """Raise CommandFailed if a group that the load needs has too few nodes to elect a leader."""
    for group in status["groups"]:
        is_needed = 0 in group["databases"] if status["mode"] == STANDALONE else group["gid"] > 0
        is_lost = 2 * len(group["down"]) >= len(group["members"])
        if is_needed and is_lost and not (group["empty"] or status_report.leader_of(group)):
            raise CommandFailed(
                f"{reports.are_down(group['down'])}, so group {group['gid']} has no leader:"
                " see `eraft status`"
            )


def warn_of_size(status: status_report.Status) -> None:
    """Warn if the benchmark's keys will compete with others for the room in database 0."""
    databases = status_report.ask_usage(status)["databases"]
    if any(it["database"] == 0 and it.get("limit") for it in databases):
        print(
            "eraft: database 0 has a size, and the benchmark's keys count against it. So it may"
            " evict your keys, or refuse your writes.",
            file=sys.stderr,
        )


def nodes_down(before: status_report.Status) -> list[int]:
    """Return the nodes that did not answer before the run, or that do not answer now."""
    asked = {it["node_id"]: it["asked"] for it in before["nodes"] if "error" not in it}
    answering = {it for it, now in status_report.ask_all(asked).items() if "error" not in now}
    return [it["node_id"] for it in before["nodes"] if it["node_id"] not in answering]


def admin_ports(status: status_report.Status) -> Nodes:
    """Return all nodes, because one that is down now may come back and lead."""
    return Nodes({it["node_id"]: it.get("asked", it["admin"]) for it in status["nodes"]})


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
    told = [it["client"] or it["client_tls"] for it in nodes]
    direct = status_report.direct(nodes)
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


class Times(NamedTuple):
    """The times that the processes have used up to one moment."""

    own_s: float
    """The CPU time of the benchmark."""
    waited_s: float
    """How long the benchmark has waited for a core."""
    nodes_s: dict[int, float]
    """The CPU time of each node that runs, by its process id."""


class Bench:
    """The operations of one `eraft bench`, measured one after the other."""

    def __init__(self, load: Load, topology: Topology, nodes: Nodes, pids: list[int]) -> None:
        self.are_keys_deleted: bool | None = False
        """None if they are deleted, but a node is too old to tell whether they will stay so."""
        self._load = load
        self._topology = topology
        self._nodes = nodes
        self._pids = pids
        self._keys = RunKeys(load.keys)
        self._is_interrupted = False
        self._has_unanswered = False
        """Whether some commands of the run have no reply, so that a node may still execute them."""
        ycsb = any(it.ycsb for it in on_keys(load.ops))
        self.value_bytes = load.value_bytes or (
            operations.YCSB_VALUE_BYTES if ycsb else VALUE_BYTES
        )
        usual_s = 0.0 if load.requests else min(WARM_UP_S, load.seconds)
        self.warm_up_s = usual_s if load.warm_up is None else load.warm_up

    def run(self) -> list[dict[str, Any]]:
        """Return a row for each operation. However the run ends, it deletes its keys."""
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            loop = runner.get_loop()
            task = loop.create_task(self._measure_all())

            def on_interrupt() -> None:
                self._is_interrupted = True
                loop.call_soon_threadsafe(task.cancel)

            with interrupts.handled_by(on_interrupt):
                loop.run_until_complete(asyncio.wait([task]))
                self._delete_keys()
        if self._is_interrupted:
            raise KeyboardInterrupt
        return task.result()

    def _delete_keys(self) -> None:
        """Delete the keys. A failure is only printed, so that it hides no result and no error."""
        if sys.stderr.isatty():
            progress_line.show("deleting the keys of this run")
        self.are_keys_deleted = True
        try:
            returning_jobs.wait_for_all(self._nodes, self._keys.of_jobs)
        except admin.Unsupported:
            self._warn_of_keys("an earlier release cannot tell whether popped jobs will return")
            self.are_keys_deleted = None
        except EraftError as error:
            self._warn_of_keys(f"the wait for their popped jobs has failed: {error}")
            self.are_keys_deleted = False
        if self._has_unanswered:
            self._warn_of_keys("a node has not answered some commands, and may execute them later")
            self.are_keys_deleted = False
        try:
            self._keys.delete(self._topology)
        except EraftError as error:
            self._warn_of_keys(f"deleting them has failed: {error}")
            self.are_keys_deleted = False
        progress_line.clear()

    def _warn_of_keys(self, reason: str) -> None:
        progress_line.clear()
        left = f"keys whose names contain {self._keys.name} may be left"
        print(f"eraft: {left}, as {reason}", file=sys.stderr)

    async def _measure_all(self) -> list[dict[str, Any]]:
        names = self._load.ops
        rows = []
        filled = False
        for position, name in enumerate(names):
            if not filled and any(it.reads for it in on_keys(names[position:])):
                await self._fill()
                filled = True
            # Two runs draw the same numbers, but no operation repeats those of the one before.
            rows.append(await self._measure(name, Random(position + 1)))
            filled = filled and name != "del"
        return rows

    async def _fill(self) -> None:
        """Write all keys once, for the operations that read them."""
        keys = self._load.keys
        operation = self._keys.operation(OPERATIONS["set"])
        encoder = Encoder(operation, self.value_bytes, Random(0))
        numbers = self._keys.noting(operation.key, range(keys))
        generator = LoadGenerator(
            self._topology, encoder, numbers, FILL_CLIENTS, FILL_PIPELINE, keys, None
        )
        await self._watch("fill", generator, generator.run())
        if errors := generator.outcome.errors:
            counted = "; ".join(f"{count:,} x {why}" for why, count in errors.items())
            raise CommandFailed(f"the keys could not be written: {counted}")

    async def _measure(self, name: str, chance: Random) -> dict[str, Any]:
        zipf = self._load.zipf
        if zipf is None:
            is_ycsb = any(it.ycsb for it in on_keys([name]))
            zipf = operations.YCSB_ZIPF if is_ycsb else 0.0
        generator = self._generator(name, zipf, chance)
        if self.warm_up_s:
            await self._watch("warm-up", generator, generator.warm_up(self.warm_up_s))
        before = self._times()
        await self._watch(name, generator, generator.run())
        after = self._times()
        nodes_s = [used_s - before.nodes_s[pid] for pid, used_s in after.nodes_s.items()]
        own_s = after.own_s - before.own_s
        wait_s = after.waited_s - before.waited_s
        return {**report_row(name, generator.outcome, nodes_s, own_s, wait_s), "zipf": zipf}

    async def _watch(self, name: str, generator: LoadGenerator, work: Awaitable[object]) -> None:
        """Wait for a generator's work, and note whether it has left commands unanswered."""
        try:
            await with_progress(name, generator, work)
        finally:
            self._has_unanswered |= generator.has_unanswered

    def _generator(self, name: str, zipf: float, chance: Random) -> LoadGenerator:
        """Prepare an operation on the keys of this run, and return its generator."""
        load = self._load
        numbers = operations.key_numbers(load.keys, zipf, chance)
        pushes = None
        encoder: Encoder | JobEncoder
        if name in JOBS:
            job = self._keys.job(JOBS[name])
            self._prepare(job)
            encoder = JobEncoder(job, self.value_bytes, chance)
            pushes = encoder.pushes() if job.push else None
            # Only such a job has numbered keys. `RunKeys.job` has noted the keys of other jobs.
            if JOBS[name].prefix != jobs.TAG:
                numbers = self._keys.noting(job.prefix.encode() + b"%d", numbers)
        else:
            operation = self._keys.operation(operations.named(name))
            encoder = Encoder(operation, self.value_bytes, chance)
            numbers = self._keys.noting(operation.key, numbers)
        return LoadGenerator(
            self._topology,
            encoder,
            numbers,
            load.clients,
            load.pipeline,
            load.requests,
            None if load.requests else load.seconds,
            load.rate or inf,
            pushes,
        )

    def _prepare(self, job: Job) -> None:
        topology = self._topology
        topology.learn()
        # A node passes the scripts on to the others.
        leader = topology.owners[hashing.bucket_of(job.prefix.encode())]
        with admin.Connection(topology.direct.get(leader, leader)) as connection:
            jobs.prepare(job, connection)

    def _times(self) -> Times:
        nodes_s = {}
        for pid in self._pids:
            with suppress(CommandFailed):  # The report names a node that has died.
                nodes_s[pid] = cpu_s([pid])
        self._pids = list(nodes_s)
        return Times(time.process_time(), waited_s(), nodes_s)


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
