"""Measures how long ordinary clients wait while others send costly requests."""

from __future__ import annotations

import math
import multiprocessing
import os
import shutil
import statistics
import time
from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Any, Self

from eraft import limits
from eraft.tools.cluster_client import admin
from eraft.tools.supervisor.lifecycle import processes
from tests.chaos.callers import Pipeline, Served, repeated, send_costly, wait_for, wait_ordinary
from tests.chaos.clients import group_of
from tests.cluster.nodes import Cluster, Wire, command

VALUE_BYTES = limits.VALUE_SIZE_BYTES
BIG, SMALL = "{costly}big", "{costly}small"
GID = group_of(BIG)
CLIENTS = 50
START_S = 0.2
"""Time for all clients to prepare their requests."""
SETTLE_S = 180.0
LONGEST_WAIT_S = 0.1
LONGEST_PAUSE_S = 3.0
DISK_ROUNDS = 9


def setrange() -> list[Pipeline]:
    """Writes of a few bytes to a large value, which read it and mostly write it again."""
    return [
        *[repeated(1000, "SETRANGE", BIG, 0, "y")] * 4,
        repeated(100, "APPEND", BIG, "y"),  # refused: the value would be too large
        repeated(100, "INCR", BIG),  # refused: not a number
        repeated(100, "EXPIRE", BIG, 3600),
        repeated(100, "PERSIST", BIG),
        repeated(4, "GETEX", BIG, "EX", 3600),
        repeated(4, "SET", BIG, "x", "NX", "GET"),
    ]


def exists() -> list[Pipeline]:
    """Reads with small replies that name a large value many times."""
    return [
        repeated(1, "EXISTS", *[BIG] * 1000),
        repeated(1, "TOUCH", *[BIG] * 1000),
        repeated(1, "MGET", *[BIG] * 1000),  # refused: the reply would be too large
        repeated(1000, "STRLEN", BIG),
        repeated(1000, "TTL", BIG),
        repeated(1000, "GETRANGE", BIG, 0, 0),
    ]


def info() -> list[Pipeline]:
    """Commands that describe the node and the cluster."""
    return [
        *[repeated(1000, "INFO")] * 10,
        repeated(1000, "CLUSTER", "SLOTS"),
        repeated(1000, "CLUSTER", "NODES"),
        repeated(1000, "CLUSTER", "SHARDS"),
        repeated(1000, "CLIENT", "LIST"),
        repeated(1000, "CONFIG", "GET", "*"),
        repeated(100, "COMMAND", "DOCS"),
    ]


def values() -> list[Pipeline]:
    """Writes of the largest values, by each client to its own key."""
    value = Random(1).randbytes(VALUE_BYTES)
    head = command("SET", "{costly}value:00", "").removesuffix(b"$0\r\n\r\n")
    size = b"$%d\r\n" % VALUE_BYTES
    return [
        Pipeline([head.replace(b":00", b":%02d" % number) + size, value, b"\r\n"], 1)
        for number in range(CLIENTS)
    ]


def reads() -> list[Pipeline]:
    """Reads of the largest value."""
    return [repeated(1, "GET", BIG)] * CLIENTS


SINGLE = (setrange, exists, info, values, reads)
LOADS: dict[str, tuple[Callable[[], list[Pipeline]], ...]] = {
    "quiet": (),
    **{load.__name__: (load,) for load in SINGLE},
    "mixed": SINGLE,
}


@dataclass(slots=True, frozen=True)
class Processor:
    """How long the first thread of a process has run and waited for a processor, until `at_s`."""

    at_s: float
    ran_s: float
    waited_s: float

    @staticmethod
    def of(pid: int) -> Processor:
        ran_ns, waited_ns, _ = Path(f"/proc/{pid}/schedstat").read_text().split()
        return Processor(time.monotonic(), int(ran_ns) / 1e9, int(waited_ns) / 1e9)

    def since(self, before: Processor) -> str:
        length_s = self.at_s - before.at_s
        return (
            f"ran {(self.ran_s - before.ran_s) / length_s:.0%} of the time "
            f"and waited {(self.waited_s - before.waited_s) / length_s:.0%} for a processor"
        )


class BackgroundProcess:
    """A context with a function in a process of its own, which is killed at the end.

    The function also gets the times at which its work begins and ends.
    """

    def __init__(self, function: Callable[..., Any], *args: object) -> None:
        context = multiprocessing.get_context("spawn")
        self._pipe, other_end = context.Pipe()
        self._process = context.Process(target=_run, args=(other_end, function, args), daemon=True)
        self._process.start()
        other_end.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._process.join()
        self._pipe.close()

    def receive(self) -> Any:
        """Wait until the process is ready; the next call waits for the result of the function.

        EOFError if the function fails.
        """
        return self._pipe.recv()

    def begin(self, begin_s: float, end_s: float) -> None:
        self._pipe.send((begin_s, end_s))


def _run(pipe: Any, function: Callable[..., Any], args: Iterable[object]) -> None:
    pipe.send("ready")
    pipe.send(function(*args, *pipe.recv()))


def show_costly(directory: Path, names: Iterable[str], length_s: float) -> bool:
    """Print what each load does to ordinary clients. Return whether all loads passed.

    A load fails if a leader changes, a node ends, an ordinary client gets an error, or writers of
    large values make no progress. Waits do not count, as they depend on the machine.
    """
    disk_s = disk_time_s(directory)
    print(f"this disk writes and syncs {VALUE_BYTES // limits.MIB} MiB in {disk_s * 1000:.0f} ms")
    cluster = Cluster(directory / "cluster")
    passed = True
    try:
        cluster.do("start", "--balance-interval-s", 3600)
        for name in names:
            with cluster.client(socket_timeout=60.0) as client:
                client.set(BIG, bytes(VALUE_BYTES))
            settle(cluster)
            passed &= show_load(cluster, name, length_s, disk_s)
    finally:
        cluster.end()
        for path in cluster.directory.glob("n?"):
            shutil.rmtree(path)  # gigabytes; the nodes' logs are enough
    return passed


def disk_time_s(directory: Path) -> float:
    """Return how long the idle file system needs to write and sync the largest value."""
    data = Random(2).randbytes(VALUE_BYTES)
    times_s = []
    for number in range(DISK_ROUNDS):
        with (directory / f"value{number}").open("wb", buffering=0) as file:
            started_s = time.monotonic()
            file.write(data)
            os.fdatasync(file.fileno())
            times_s.append(time.monotonic() - started_s)
        os.unlink(file.name)
    return statistics.median(times_s)


@dataclass(slots=True, frozen=True)
class Outcome:
    """The result of one load.

    Attributes:
        served: the costly requests that were served, by the name of the load.
        waits_s: the waits of ordinary clients, by command.
        errors: the errors of ordinary clients.
        processor: how long the event loop of the leader's node ran, and waited for a processor.
    """

    served: dict[str, Served]
    waits_s: dict[str, list[float]]
    errors: Counter[str]
    processor: str


def run_load(cluster: Cluster, name: str, length_s: float) -> Outcome:
    """Run all clients of a load at the same time, together with the ordinary ones."""
    nodes = cluster.file()["nodes"]
    leader = cluster.node(cluster.leader(GID))
    addresses = [leader["client"], *[node["client"] for node in nodes if node != leader]]
    ordinary = [
        *[("PING", [address], repeated(1, "PING")) for address in addresses],
        ("SET", addresses, repeated(1, "SET", SMALL, "x")),
        ("GET", addresses, repeated(1, "GET", SMALL)),
    ]
    with ExitStack() as stack:
        waiting = stack.enter_context(BackgroundProcess(wait_ordinary, ordinary))
        sending = {
            load.__name__: stack.enter_context(BackgroundProcess(send_costly, load, addresses))
            for load in LOADS[name]
        }
        for background in (waiting, *sending.values()):
            background.receive()
        begin_s = time.monotonic() + START_S
        for background in (waiting, *sending.values()):
            background.begin(begin_s, begin_s + length_s)
        wait_for(begin_s)
        before = Processor.of(leader["pid"])
        wait_for(begin_s + length_s)
        processor = Processor.of(leader["pid"]).since(before)
        served = {load: background.receive() for load, background in sending.items()}
        return Outcome(served, *waiting.receive(), processor)


def show_load(cluster: Cluster, name: str, length_s: float, disk_s: float) -> bool:
    """Run a load and print its result. Return whether it passed."""
    terms = terms_of(cluster)
    outcome = run_load(cluster, name, length_s)
    print(f"\n{name}: the event loop of the leader's node {outcome.processor}")
    for load, served in outcome.served.items():
        print(
            f"  {load}: {served.per_s:.1f} requests served a second, "
            f"{served.longest_pause_s:.1f} s the longest pause, errors: {error_text(served.errors)}"
        )
    show_waits("PING", outcome.waits_s["PING"], LONGEST_WAIT_S)
    show_waits("SET", outcome.waits_s["SET"], LONGEST_WAIT_S + disk_s)
    show_waits("GET", outcome.waits_s["GET"])
    nodes = cluster.file()["nodes"]
    ended = [node["name"] for node in nodes if not runs(node)]
    if ended:
        cluster.do("start")
    print(f"  {settle(cluster):.1f} s later all replicas had applied everything")
    lost = [node["name"] for node in nodes if not knows_leader(node)]
    changes = sum(terms_of(cluster).values()) - sum(terms.values())
    aims = {
        f"nodes that ended: {', '.join(ended) or 'none'}": not ended,
        f"changes of leadership: {changes}": not changes,
        f"nodes that do not know the leader afterwards: {', '.join(lost) or 'none'}": not lost,
        f"errors of ordinary clients: {error_text(outcome.errors)}": not outcome.errors,
    }
    if name == values.__name__:
        pause_s = outcome.served[name].longest_pause_s
        aims[f"longest time without a write: {pause_s:.1f} s"] = pause_s <= LONGEST_PAUSE_S
    for aim, reached in aims.items():
        print(f"  {mark(reached)} {aim}", flush=True)
    return all(aims.values())


def show_waits(kind: str, waits_s: list[float], limit_s: float | None = None) -> None:
    """Print how long ordinary clients waited, and whether that is within the limit."""
    waits_s.sort()
    parts = {"p50": 0.5, "p99": 0.99, "p99.9": 0.999, "max": 1.0}
    found_s = {name: waits_s[math.ceil(part * len(waits_s)) - 1] for name, part in parts.items()}
    text = "  ".join(f"{name} {wait_s * 1000:7.1f}" for name, wait_s in found_s.items())
    aim = ""
    if limit_s is not None:
        aim = f"   {mark(found_s['p99.9'] <= limit_s)} p99.9 at most {limit_s * 1000:.0f}"
    print(f"  {kind:4}  {text}  ms{aim}")


def mark(reached: bool) -> str:
    return "reached" if reached else "MISSED "


def error_text(errors: Counter[str]) -> str:
    return ", ".join(f"{count} {code}" for code, count in errors.most_common()) or "none"


def runs(node: dict[str, Any]) -> bool:
    return processes.state(node["pid"], node["data_dir"]) != "stopped"


def knows_leader(node: dict[str, Any]) -> bool:
    """Whether the node serves a read or redirects to the leader."""
    with Wire(node["client"]) as wire:
        return wire.ask("GET", SMALL).startswith((b"$", b"-MOVED"))


def terms_of(cluster: Cluster) -> dict[int, int]:
    """Return the newest term of every group."""
    found = [cluster.groups(name) for name in cluster.names()]
    return {gid: max(groups[gid]["term"] for groups in found) for gid in found[0]}


def settle(cluster: Cluster) -> float:
    """Wait until all replicas have applied everything. Return how long that took."""

    def settled() -> bool:
        try:
            return cluster.equal() and cluster.leader(GID) != ""
        except admin.Unreachable:
            return False

    started_s = time.monotonic()
    assert processes.wait_until(settled, SETTLE_S), f"replicas still differ after {SETTLE_S} s"
    return time.monotonic() - started_s
