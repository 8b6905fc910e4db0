"""`eraft bench`: throughput, latency and CPU time of a running cluster."""

from __future__ import annotations

import argparse
import asyncio
import os
import socket
import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, fields, replace
from math import inf, nan
from pathlib import Path
from random import Random
from typing import Any

import orjson
import uvloop

from eraft import limits
from eraft._impl import hashing
from eraft.cli.arguments import (
    CommandFailed,
    Commands,
    add_command,
    add_count,
    add_path,
    add_switch,
    restated,
    seconds,
)
from eraft.databases import STANDALONE
from eraft.errors import ConfigError
from eraft.tools.bench import jobs, operations, own_clusters, reports
from eraft.tools.bench.jobs import JOBS, Job, JobEncoder
from eraft.tools.bench.load_generator import LoadGenerator, Outcome, StandaloneTopology, Topology
from eraft.tools.bench.operations import OPERATIONS, Encoder, Operation
from eraft.tools.bench.reports import Report
from eraft.tools.cluster_client import admin, credentials, redundancy, status_report
from eraft.tools.cluster_client.nodes import add_nodes
from eraft.tools.files.replacing import replace_file
from eraft.tools.settings import address
from eraft.tools.terminal import progress_line

DEFAULT_SECONDS = 5.0
PERCENTILES = (0.5, 0.99, 0.999)
PROGRESS_S = 0.2
BAR_CHARS = 30
FILL_CLIENTS, FILL_PIPELINE = 16, 64
WARM_UP_S = 1.0
VALUE_BYTES = 64
MAX_KEYS = 10_000_000
MAX_RATE = 100_000_000
MAX_CLIENTS = 100_000
MAX_UNANSWERED = 5_000_000
"""Commands of all clients together, which take about 300 bytes each and their values."""

TEXT = """
Benchmarks a running cluster, connecting as a Redis Cluster client does. It runs each operation
of --ops in turn, and reports the throughput and the latency percentiles. If the nodes run on
this machine, it also reports their CPU time per operation, in total and for the busiest node.
The busiest node limits the throughput when each node has its own machine.

An operation can be a command, a ratio of SETs to GETs such as 1:10, or a YCSB workload. The
YCSB workloads use a zipfian key distribution and one value of 1000 bytes per record:

  ycsb-a  50% GET, 50% SET      ycsb-c  only GET
  ycsb-b  95% GET, 5% SET       ycsb-f  50% GET, 50% GET and then SET of that key

An operation can also be a job workload. With list and stream, each client uses two
connections, one as a producer and one as a blocked worker:

  list     LPUSH, BRPOP         stream   XADD, XREADGROUP, XACK
  zset     ZADD, ZPOPMIN        scripts  two scripts like those of BullMQ
  limiter  a rate limiter as a script

The benchmark overwrites the following keys and no others, where N is --keys. Before it runs a
command that reads, or a ratio, it writes all N keys.

  incr        counter:0 to counter:N-1     other jobs   keys that begin with {bench}:
  limiter     hits:0 to hits:N-1           all others   key:0 to key:N-1

With --tls-ca, the clients connect to the TLS ports. In standalone mode, they use database 0,
on the node that leads it.

Each client waits for the replies to one pipeline before it sends the next. After MOVED,
TRYAGAIN or CLUSTERDOWN, it sends the command again and counts a retry. Latency is measured
from the first attempt. With --rate, it is measured from the time at which the command was
scheduled, even if no client was free.

--compare needs no running cluster. It starts a cluster of compiled nodes and then one of
pure-Python nodes, in a new subdirectory of the current directory, and removes both afterwards.

The benchmark refuses a build with line tracing, because the results would be misleading. The
exit status is 1 if any command ended in an error.
"""
EXAMPLES = """
  eraft bench --dir ./try                         a cluster of `eraft cluster start --dir ./try`
  eraft bench --node 127.0.0.1:26379 --clients 256 --ops set
  eraft bench --dir ./try --pipeline 16 --requests 1000000 --json figures.json
  eraft bench --dir ./try --ops 1:10,ycsb-a --keys 1000000 --seconds 60
  eraft bench --dir ./try --ops 1:1 --zipf 0.99 --rate 10000
  eraft bench --dir ./try --ops list,stream,scripts --clients 32
  eraft bench --compare                           compare compiled and pure-Python nodes
"""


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


COMPARED = Load(ops=("set", "get", "1:10"), pipeline=16)
"""The default of --compare. Without pipelines, the kernel has much of the work."""


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands, "bench", run, "measure the throughput and latency of a cluster", TEXT, EXAMPLES
    )
    add_switch(add_nodes(parser), "--compare", "compare compiled nodes with pure-Python nodes")
    add_count(parser, "--clients", "the number of concurrent clients (default 64)")
    add_count(
        parser, "--pipeline", "the number of commands per pipeline (default 1; 16 with --compare)"
    )
    parser.add_argument(
        "--ops",
        type=operation_names,
        metavar="OP,...",
        help=f"the operations to run: {', '.join(operations.NAMES)}, or SETS:GETS"
        " (default set,get; --compare adds 1:10)",
    )
    length = parser.add_mutually_exclusive_group()
    add_count(length, "--requests", "run each operation for N commands")
    length.add_argument(
        "--seconds",
        type=seconds,
        metavar="S",
        help=f"run each operation for S seconds (default {DEFAULT_SECONDS:g})",
    )
    parser.add_argument(
        "--warm-up",
        type=up_to(86400),
        metavar="S",
        help="run each operation for S seconds before measuring (default 1; 0 with --requests)",
    )
    add_count(
        parser,
        "--rate",
        "send N operations per second over all clients (default: as many as possible)",
    )
    add_count(parser, "--keys", "the number of keys (default 10000)")
    parser.add_argument(
        "--zipf",
        type=up_to(operations.MAX_ZIPF),
        metavar="X",
        help=f"the skew of the key distribution, from 0 (uniform) to {operations.MAX_ZIPF}"
        " (default 0; 0.99 for YCSB)",
    )
    add_count(
        parser,
        "--value-bytes",
        "the size of each value (default 64; 1000 if --ops has a YCSB workload)",
    )
    add_path(parser, "--json", "FILE", "also write the results to this file, as JSON")
    add_path(parser, "--chart", "FILE", "draw the results as an SVG chart in this file")
    parser.add_argument(
        "--impl",
        choices=("cython", "python"),
        help="refuse to run unless the nodes use this implementation",
    )


def operation_names(text: str) -> list[str]:
    names = text.lower().split(",")
    on_keys(names)
    return names


def on_keys(names: Sequence[str]) -> list[Operation]:
    """Return the operations of those names that are not jobs."""
    return [operations.named(name) for name in names if name not in JOBS]


def up_to(maximum: float) -> Callable[[str], float]:
    """Return the argument type of the numbers from 0 to `maximum`."""

    def parse(text: str) -> float:
        try:
            number = float(text)
        except ValueError:
            number = nan
        if not 0 <= number <= maximum:
            raise argparse.ArgumentTypeError(f"{text} is not a number from 0 to {maximum:g}")
        return number

    return parse


def run(args: argparse.Namespace) -> int:
    load = given_load(args)
    for path in filter(None, (args.json, args.chart)):  # now, not after a long run
        if not Path(path).parent.is_dir():
            raise ConfigError(f"cannot write {path}: there is no directory {Path(path).parent}")
    if args.compare:
        if args.impl:
            raise ConfigError("--compare measures both implementations: leave --impl out")
        figures = compare(load)
        measured, picture = list(figures.values()), reports.draw_comparison(figures)
        print("\n".join(reports.describe_comparison(figures)))
    else:
        figures = measure(redundancy.settled(lambda: status_report.find(args)), load, args.impl)
        measured, picture = [figures], reports.draw(figures)
        print("\n".join(reports.describe(figures)))
    if args.json:
        replace_file(Path(args.json), orjson.dumps(figures, option=orjson.OPT_INDENT_2))
    if args.chart:
        replace_file(Path(args.chart), picture.encode())
    return 1 if any(map(reports.has_errors, measured)) else 0


def given_load(args: argparse.Namespace) -> Load:
    """Return the load that the flags describe; ConfigError if a number is too large."""
    given = {it.name: value for it in fields(Load) if (value := getattr(args, it.name)) is not None}
    maxima = {
        "clients": MAX_CLIENTS,
        "keys": MAX_KEYS,
        "value_bytes": limits.LARGEST_VALUE_BYTES,
        "rate": MAX_RATE,
    }
    for name, maximum in maxima.items():
        if given.get(name, 0) > maximum:
            raise ConfigError(f"--{name.replace('_', '-')} {given[name]}: at most {maximum}")
    load = replace(COMPARED if args.compare else Load(), **given)
    if load.clients * load.pipeline > MAX_UNANSWERED:
        raise ConfigError(
            f"--pipeline {load.pipeline} with {load.clients} clients:"
            f" at most {MAX_UNANSWERED} commands at a time in all"
        )
    return load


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
