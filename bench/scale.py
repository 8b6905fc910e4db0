"""`make bench-scale`: the cost of operations at one size, and at ten times that size.

Three nodes on this machine serve one group. A cost is the CPU time of all nodes, from one
moment at which they are idle to the next one. So it includes what they do later, as compactions,
and hardly depends on what else the machine does. Only `connect`, `expire` and `move` measure the
time that passes. With `--against DIR` the eraft that was built in an older checkout does the same
in turn.
"""

from __future__ import annotations

import argparse
import resource
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from random import Random
from statistics import quantiles

import orjson

from bench.clients import HOST
from bench.loads import attempt
from bench.memory import rss_bytes
from bench.pipelines import WINDOW, Window, send, windows
from bench.programs import BUILD, python_build, say
from bench.systems import OLDER, Eraft, built, stop, wait_until
from eraft.errors import ConfigError, EraftError
from eraft.tools.bench.measuring import cpu_s
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.status_report import group_rows
from eraft.tools.failures import CommandFailed
from eraft.tools.supervisor.local_cluster import cluster_file
from eraft.tools.terminal.layout import columns
from eraft.types import BUCKETS

GROWTH = 10
QUICK = 10
"""With `--quick` all sizes are so many times smaller."""
SAMPLE = 500_000
"""The maximum number of commands that are measured at one size."""
PART = 100_000
"""So many commands are sent again after an election."""
CALLS = 10
IDLE_S, IDLE_SHARE = 0.5, 0.1
WAIT_S = 3600.0
PROBE_S = 10.0
DAY_MS = 86_400_000

KEY = b"$14\r\nkey:%010d\r\n"
VALUE = b"$64\r\n" + Random(1).randbytes(32).hex().encode() + b"\r\n"
GET = b"*2\r\n$3\r\nGET\r\n" + KEY
SET = b"*3\r\n$3\r\nSET\r\n" + KEY + VALUE
JOB = b"$100\r\n%010d" + Random(2).randbytes(45).hex().encode() + b"\r\n"
PUSH = b"*3\r\n$5\r\nLPUSH\r\n$4\r\njobs\r\n" + JOB
POP = b"*2\r\n$4\r\nRPOP\r\n$4\r\n%b\r\n"


class ScaledSystem(Eraft):
    """A cluster that gets more and more keys."""

    def __init__(self, name: str, python: str = sys.executable) -> None:
        super().__init__(name, name, "cython", python)
        self.keys = self.jobs = 0
        self.set_us = 0.0
        """The cost of each of the last keys."""
        self.empty_bytes = 0

    def start(self, directory: Path) -> None:
        super().start(directory)
        self.empty_bytes = rss_bytes(self.target().pid)

    def run(self, *arguments: str) -> None:
        """Run a command of this cluster's eraft."""
        command = [self._python, "-P", "-m", "eraft", *arguments, "--dir", str(self._directory)]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise CommandFailed(f"{' '.join(command)}: {done.stderr.strip()}")

    def node(self, node_id: int) -> cluster_file.NodeEntry:
        assert self._directory is not None
        return next(it for it in cluster_file.read(self._directory).nodes if it.id == node_id)

    def follower(self) -> cluster_file.NodeEntry:
        """Return a node that does not lead the group."""
        return self.node(1 + self.target().leadership[0] % 3)

    def voters(self) -> set[int]:
        """Return the ids of the group's replicas, none while these change."""
        _, group = self._group()
        return set() if group["learners"] or group["outgoing"] else set(group["voters"])

    def leaders(self) -> dict[int, int]:
        """Return the nodes that lead the groups with keys."""
        rows = group_rows(self._nodes())
        return {row["gid"]: row["leader"] for row in rows if row["gid"] and row["leader"]}

    def ask(self, *command: str | int) -> dict[str, list[list[int]]]:
        """Send a request to an admin port."""
        answer: dict[str, list[list[int]]] = admin.ask(self._nodes()[0]["admin"], *command)
        return answer

    def rest(self) -> float:
        """Wait until the nodes are idle, and return their CPU time until then."""
        self.settle()
        used_s = cpu_s(self.pids())
        while True:
            time.sleep(IDLE_S)
            now_s = cpu_s(self.pids())
            if now_s - used_s < IDLE_SHARE * IDLE_S:
                return used_s
            used_s = now_s

    def cost_us(self, run: Callable[[], object], count: int) -> float:
        """Return the CPU time that all nodes take for each of `count` operations."""
        before_s = self.rest()
        run()
        return (self.rest() - before_s) / count * 1e6

    def fill(self, keys: int) -> None:
        """Write keys until there are so many."""
        first = keys - min((keys - self.keys) // 2, SAMPLE)
        self.send(SET, range(self.keys, first))
        self.set_us = self.cost_us(lambda: self.send(SET, range(first, keys)), keys - first)
        self.keys = keys

    def fill_queue(self, jobs: int) -> None:
        """Push jobs until so many wait."""
        self.send(PUSH, range(self.jobs, jobs), b":")
        self.jobs = jobs

    def send(self, form: bytes, keys: Sequence[object], reply: bytes = b"+OK") -> None:
        """Send a command for each key, again if the leader changes meanwhile."""
        for start in range(0, len(keys), PART):
            run = partial(self._send, form, keys[start : start + PART], reply)
            attempt(self.title, run, [])

    def _send(self, form: bytes, keys: Sequence[object], reply: bytes) -> None:
        send(self.target().port, windows(form, keys), reply)


def set_px(life_ms: int) -> bytes:
    """Return the form of a SET with a TTL."""
    life = str(life_ms).encode()
    return SET.replace(b"*3", b"*5") + b"$2\r\nPX\r\n$%d\r\n%b\r\n" % (len(life), life)


def shuffled(first: int, count: int) -> list[int]:
    """Return some of the keys from `first` on, in any order."""
    return Random(first).choices(range(first, first + count), k=min(count, SAMPLE))


def get_us(system: ScaledSystem, keys: int) -> float:
    some = shuffled(0, keys)
    return system.cost_us(lambda: system.send(GET, some, b"$64"), len(some))


def missing_us(system: ScaledSystem, keys: int) -> float:
    some = shuffled(GROWTH * GROWTH * keys, keys)
    return system.cost_us(lambda: system.send(GET, some, b"$-1"), len(some))


def moved_us(system: ScaledSystem, keys: int) -> float:
    some = shuffled(0, keys)
    port = int(system.follower().client.rpartition(":")[2])
    return system.cost_us(lambda: send(port, windows(GET, some), b"-MOVED"), len(some))


def job_us(system: ScaledSystem, jobs: int) -> float:
    """Push some more jobs, and pop as many of the oldest ones."""
    count = min(jobs // 2, SAMPLE)

    def work() -> None:
        system.send(PUSH, range(count), b":")
        system.send(POP, [b"jobs"] * count, b"$100")

    return system.cost_us(work, count)


def call_us(*command: str) -> Callable[[ScaledSystem, int], float]:
    def measure(system: ScaledSystem, _: int) -> float:
        def call() -> None:
            where = f"{HOST}:{system.target().port}"
            with admin.Connection(where, answer_s=WAIT_S) as connection:
                for _ in range(CALLS):
                    connection.call(*command)

        return system.cost_us(call, CALLS)

    return measure


def status_us(system: ScaledSystem, _: int) -> float:
    return system.cost_us(lambda: system.run("status"), 1)


def memory_bytes(system: ScaledSystem, keys: int) -> float:
    return (rss_bytes(system.target().pid) - system.empty_bytes) / keys


def restart_us(system: ScaledSystem, keys: int) -> float:
    follower = system.follower()
    system.rest()
    system.run("cluster", "kill", follower.name)
    system.run("cluster", "restart", follower.name)
    system.rest()
    return cpu_s([system.node(follower.id).pid or 0]) / keys * 1e6


def snapshot_us(system: ScaledSystem, keys: int) -> float:
    node_id, before = system.follower().id, system.voters()

    def replace() -> None:
        system.ask("META", "REPLICAS", system.GID, "ADD", node_id, "REMOVE", node_id)
        wait_until(lambda: system.voters() - before, WAIT_S, lambda: "the new replica")

    return system.cost_us(replace, keys)


def backup_us(system: ScaledSystem, keys: int) -> float:
    with tempfile.TemporaryDirectory(dir=BUILD) as directory:
        return system.cost_us(lambda: system.run("backup", "create", f"{directory}/backup"), keys)


def set_px_us(system: ScaledSystem, keys: int) -> float:
    """Write so many keys, and return the cost of the last ones."""
    first = keys - min(keys // 2, SAMPLE)
    form = set_px(DAY_MS)
    system.send(form, range(first))
    return system.cost_us(lambda: system.send(form, range(first, keys)), keys - first)


def expire_growth(system: ScaledSystem, keys: int) -> float:
    """Let keys expire at one moment. Return by how much that prolongs the p99 of GET and SET."""
    begun_s = time.monotonic()
    system.send(set_px(DAY_MS), range(keys // 10))
    end_s = time.monotonic() + 2 * 10 * (time.monotonic() - begun_s) + 2 * PROBE_S

    def expiring() -> Iterator[Window]:
        for start in range(0, keys, WINDOW):
            left_ms = int((end_s - time.monotonic()) * 1000)
            yield from windows(set_px(left_ms), range(start, start + WINDOW))

    send(system.target().port, expiring(), b"+OK")
    before_ms = p99_ms(system.target().port)
    if time.monotonic() > end_s:
        raise CommandFailed("the keys have expired too early: the machine has become slower")
    time.sleep(end_s - time.monotonic())
    return p99_ms(system.target().port) / before_ms


def p99_ms(port: int) -> float:
    """Return the 99th percentile of GET and SET by one client over some seconds."""
    taken_ms: list[float] = []
    end_s = time.monotonic() + PROBE_S
    with admin.Connection(f"{HOST}:{port}", answer_s=WAIT_S) as connection:
        while (begun_s := time.monotonic()) < end_s:
            connection.call(*(("GET", "a") if len(taken_ms) % 2 else ("SET", "a", "b")))
            taken_ms.append((time.monotonic() - begun_s) * 1e3)
    return quantiles(taken_ms, n=100)[-1]


def move_ms(system: ScaledSystem, buckets: int) -> float:
    """Move buckets of which no two are neighbours to another group."""

    def moved() -> int:
        return sum(
            end - start + 1
            for start, end, gid in system.ask("STATUS", "TABLE")["buckets"]
            if gid != system.GID
        )

    before = moved()
    if not before:
        system.ask("META", "JOIN", system.GID + 1, 1, 2, 3)
        wait_until(lambda: len(system.leaders()) == 2, WAIT_S, lambda: "a leader of the new group")
    scattered = range(before and 1, BUCKETS, BUCKETS // buckets)[:buckets]
    begun_s = time.monotonic()
    system.ask("META", "MOVE", system.GID + 1, *scattered)
    wait_until(lambda: moved() == before + buckets, WAIT_S, lambda: "the buckets to move")
    return (time.monotonic() - begun_s) / buckets * 1e3


def connect_us(system: ScaledSystem, connections: int) -> float:
    """Open connections at once, each with a PING."""
    address = HOST, system.target().port
    opened = [socket.socket() for _ in range(connections)]
    begun_s = time.monotonic()
    try:
        for connection in opened:
            connection.setblocking(False)
            connection.connect_ex(address)
        for connection in opened:
            connection.settimeout(WAIT_S)
            connection.sendall(b"PING\r\n")
        for connection in opened:
            connection.recv(7)
        return (time.monotonic() - begun_s) / connections * 1e6
    finally:
        for connection in opened:
            connection.close()


@dataclass(slots=True, frozen=True)
class Row:
    """An operation that is measured at a size and at ten times that size."""

    unit: str
    size: int
    measure: Callable[[ScaledSystem, int], float]


KEYS = {
    "set": Row("us a SET of a new key", 1_000_000, lambda system, _: system.set_us),
    "get": Row("us a GET", 1_000_000, get_us),
    "missing": Row("us a GET of a missing key", 1_000_000, missing_us),
    "moved": Row("us a GET at another node (MOVED)", 1_000_000, moved_us),
    "dbsize": Row("us a DBSIZE", 1_000_000, call_us("DBSIZE")),
    "info": Row("us an INFO", 1_000_000, call_us("INFO")),
    "status": Row("us an `eraft status`", 1_000_000, status_us),
    "memory": Row("bytes of the leader's memory for a key", 1_000_000, memory_bytes),
    "backup": Row("us for a key in a backup", 1_000_000, backup_us),
    "restart": Row("us for a key when a node restarts", 1_000_000, restart_us),
    "snapshot": Row("us for a key that a new replica gets", 1_000_000, snapshot_us),
}
"""Rows of a cluster that has as many keys as their size says."""
JOBS = {
    "job": Row("us a job behind a backlog", 1_000_000, job_us),
    "job-memory": Row("bytes of the leader's memory for a job", 1_000_000, memory_bytes),
    "job-restart": Row("us for a job when a node restarts", 1_000_000, restart_us),
}
"""Rows of a cluster that has a list of as many jobs."""
OTHERS = {
    "px": Row("us a SET with PX of a new key", 100_000, set_px_us),
    "expire": Row("x p99 of others while keys expire at once", 100_000, expire_growth),
    "connect": Row("us until a new connection is answered", 1_000, connect_us),
    "move": Row("ms for each of some scattered buckets", 160, move_ms),
}
"""Rows that have a cluster of their own."""
ROWS = KEYS | JOBS | OTHERS

Measurements = dict[str, dict[str, list[float]]]
"""The costs of each row at both sizes, by system."""


def chosen(text: str) -> list[str]:
    """Return the rows that --only names, in their order."""
    names = text.split(",")
    for name in names:
        if name not in ROWS:
            raise argparse.ArgumentTypeError(f"there is no {name!r}; there are {', '.join(ROWS)}")
    return [name for name in ROWS if name in names]


def measure(names: Sequence[str], pythons: dict[str, str], divisor: int) -> Measurements:
    """Measure some rows in clusters of their own, one of each eraft."""
    measurements: Measurements = {name: {title: [] for title in pythons} for name in names}
    directory = Path(tempfile.mkdtemp(prefix="bench-scale-", dir=BUILD))
    systems = [ScaledSystem(title, python) for title, python in pythons.items()]
    try:
        for system in systems:
            system.start(directory)
        for factor in (1, GROWTH):
            for system in systems if names[0] in KEYS else ():
                system.fill(ROWS["set"].size * factor // divisor)
            for system in systems if names[0] in JOBS else ():
                system.fill_queue(ROWS["job"].size * factor // divisor)
            for name in names:
                for system in systems:
                    size = ROWS[name].size * factor // divisor
                    cost = attempt(name, partial(ROWS[name].measure, system, size), [])
                    measurements[name][system.name].append(cost)
                    say(f"{system.name}: {name} at {size:,}: {number(cost)} {ROWS[name].unit}")
    finally:
        for system in systems:
            stop(system)
        shutil.rmtree(directory, ignore_errors=True)
    return measurements


def number(cost: float) -> str:
    return f"{cost:,.0f}" if cost >= 100 else f"{cost:.3g}"


def report(measurements: Measurements, divisor: int) -> list[str]:
    """Return the costs as a table."""
    rows = []
    for name, by_system in measurements.items():
        size = ROWS[name].size // divisor
        cells = []
        for small, large in by_system.values():
            cells += [number(small), number(large), number(large / small)]
        rows.append((name, ROWS[name].unit, f"{size:,}", *cells))
    titles = [
        cell for name in next(iter(measurements.values())) for cell in (name, "x10", "growth")
    ]
    return columns(("", "cost", "size", *titles), rows)


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="python -m bench.scale",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--quick", action="store_true", help=f"all sizes are {QUICK} times smaller")
    parser.add_argument(
        "--only",
        type=chosen,
        default=list(ROWS),
        metavar="ROW,...",
        help=f"some of {', '.join(ROWS)}",
    )
    parser.add_argument(
        "--against", type=Path, metavar="DIR", help="a checkout of an older eraft, built there"
    )
    parser.add_argument("--json", metavar="FILE", help="write the figures to a file too")
    args = parser.parse_args(argv)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    print(python_build(), flush=True)
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    BUILD.mkdir(parents=True, exist_ok=True)
    divisor = QUICK if args.quick else 1
    measurements: Measurements = {}
    try:
        pythons = {"eraft": sys.executable}
        if args.against:
            pythons[OLDER] = built(args.against)
        for sharing in (KEYS, JOBS, *([it] for it in OTHERS)):
            if names := [it for it in args.only if it in sharing]:
                measurements |= measure(names, pythons, divisor)
    except (EraftError, OSError) as error:
        say(f"bench: {error}")
        return 2 if isinstance(error, ConfigError) else 1
    except KeyboardInterrupt:
        say("bench: interrupted")
        return 1
    finally:
        if measurements:
            print("\n".join(report(measurements, divisor)))
    if args.json:
        Path(args.json).write_bytes(orjson.dumps(measurements, option=orjson.OPT_INDENT_2))
    return 0


if __name__ == "__main__":
    sys.exit(main())
