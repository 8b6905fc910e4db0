"""`make bench-move`: migration of all buckets of a group to another one, under write load.

Three nodes have both groups. Clients first write as fast as they can, and then at half that rate:
before the move, and during it. Afterwards the buckets move back without clients. All of this is
done with keys without a TTL, and again with keys that have one.

A freeze is the time in which no group serves a bucket. The nodes report it for each move. Clients
see it as part of their longest wait, which the machine's own pauses also prolong.
"""

from __future__ import annotations

import argparse
import asyncio
import shutil
import signal
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass
from math import inf
from pathlib import Path
from random import Random
from statistics import median
from typing import Self

import orjson
import uvloop

from bench.filling import fill
from bench.memory import rss_bytes
from bench.programs import BUILD, python_build, say
from bench.systems import Eraft, stop
from eraft.errors import EraftError
from eraft.limits import MIB
from eraft.tools.bench.load_generator import LoadGenerator, Outcome, Topology, Workload
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.status_report import group_rows
from eraft.tools.failures import CommandFailed
from eraft.tools.terminal.layout import columns
from eraft.types import BUCKETS

VALUE_BYTES = 1024
ROWS, QUICK_ROWS = 1_000_000, 50_000
LOAD_S, QUICK_LOAD_S = 10.0, 3.0
CLIENTS = 64
MOVE_S = 1800.0
POLL_S = 0.1
SETTLE_S = 60.0
"""Time that compaction may take to free the space of the moved rows."""
TTL = (b"PX", b"86400000")
"""The options that give a key a day to live."""
KINDS = {"plain": (), "with a time to live": TTL}


@dataclass(slots=True, frozen=True)
class Writes:
    """The writes of clients during a part of the run."""

    per_s: float
    p99_ms: float
    longest_ms: float
    errors: dict[str, int]

    @classmethod
    def of(cls, outcome: Outcome) -> Self:
        p99_s, longest_s = outcome.latencies.percentiles_s((0.99, 1.0))
        per_s = outcome.finished / max(outcome.elapsed_s, 1e-9)
        return cls(per_s, p99_s * 1e3, longest_s * 1e3, dict(outcome.errors))

    def row(self, name: str) -> tuple[str, ...]:
        """Return a row of a table with `TITLES`."""
        figures = f"{self.per_s:,.0f}", f"{self.p99_ms:.1f}", f"{self.longest_ms:.0f}"
        return name, *figures, str(self.errors or 0)


@dataclass(slots=True, frozen=True)
class Space:
    """The disk space and the memory of the node that uses most."""

    disk_mib: float
    memory_mib: float


@dataclass(slots=True, frozen=True)
class Result:
    """The results for one kind of data. A move takes bytes of keys and values at these rates."""

    fastest: Writes
    before: Writes
    during: Writes
    loaded_mb_per_s: float
    idle_mb_per_s: float
    frozen_ms: list[int]
    elections: int
    """In all groups while the buckets moved. Writes wait for each of them."""
    space_before: Space
    space_after: Space


class MovingSystem(Eraft):
    """Three nodes whose first group owns every bucket; the second has none at first."""

    OTHER = 2

    def start(self, directory: Path) -> None:
        super().start(directory)
        self.ask("JOIN", self.OTHER, *(node["node_id"] for node in self._nodes()))

    def ask(self, *command: str | int) -> dict[str, object]:
        answer: dict[str, object] = admin.ask(self._nodes()[0]["admin"], "META", *command)
        return answer

    def addresses(self) -> list[str]:
        return [node["client"] for node in self._nodes()]

    def move(self, gid: int) -> float:
        """Move all buckets to a group. Return how many seconds it takes."""
        started_s = time.monotonic()
        self.ask("MOVE", gid, f"0-{BUCKETS - 1}")
        while self._owners() != {gid}:
            if time.monotonic() > started_s + MOVE_S:
                raise CommandFailed(f"the buckets have not moved within {MOVE_S:g} s")
            time.sleep(POLL_S)
        return time.monotonic() - started_s

    def _owners(self) -> set[int]:
        # Not META QUERY, which costs the metaserver a round of messages.
        table = admin.ask(self._nodes()[0]["admin"], "STATUS", "TABLE")
        return {gid for _, _, gid in table["buckets"]}

    def frozen_ms(self, since: int) -> list[int]:
        """Return the freezes that the nodes remember of moves after a table's version, sorted."""
        moves = [move for node in self._nodes() for move in node["moved"]]
        return sorted(move["frozen_ms"] for move in moves if move["epoch"] > since)

    def version(self) -> int:
        found: int = max(node["table_version"] for node in self._nodes())
        return found

    def terms(self) -> int:
        """Return the sum of the groups' terms, which grows by one for each election."""
        return sum(group["term"] for group in group_rows(self._nodes()))

    def space(self) -> Space:
        """Return the space in use as soon as it no longer shrinks."""
        assert self._directory is not None
        directories = [path for path in self._directory.iterdir() if path.is_dir()]
        used_bytes, end_s = inf, time.monotonic() + SETTLE_S
        while (now_bytes := max(map(disk_bytes, directories))) < 0.99 * used_bytes:
            used_bytes = now_bytes
            if time.monotonic() > end_s:
                break
            time.sleep(SETTLE_S / 10)
        return Space(now_bytes / MIB, max(map(rss_bytes, self.pids())) / MIB)


def disk_bytes(directory: Path) -> int:
    """Return the space that the files take. Files may vanish meanwhile."""
    total = 0
    for path in directory.rglob("*"):
        try:
            total += path.stat().st_blocks * 512
        except FileNotFoundError:
            continue
    return total


class Writing(threading.Thread):
    """A context with clients that overwrite random keys, until its end."""

    def __init__(self, addresses: list[str], workload: Workload, per_s: float = inf) -> None:
        super().__init__(name="writing", daemon=True)
        topology = Topology(addresses)
        topology.learn()
        count = len(workload.heads)
        order = Random(2).choices(range(count), k=count)
        self._generator = LoadGenerator(topology, workload, order, CLIENTS, 1, None, None, per_s)

    def run(self) -> None:
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            runner.run(self._generator.run())

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._generator.stop()
        self.join()

    def writes(self) -> Writes:
        return Writes.of(self._generator.outcome)


def measure(system: MovingSystem, rows: int, load_s: float, options: tuple[bytes, ...]) -> Result:
    """Fill the cluster, move everything to the other group and back, and return the results."""
    addresses = system.addresses()
    keys = [b"key:%d" % number for number in range(rows)]
    size_mb = sum(len(key) + VALUE_BYTES for key in keys) / 1e6
    begin_s = time.monotonic()
    fill(addresses, keys, VALUE_BYTES, *options)
    say(f"{size_mb:.0f} MB in {rows} rows written in {time.monotonic() - begin_s:.0f} s")
    workload = Workload.make("set", b"SET", keys, Random(3).randbytes(VALUE_BYTES), *options)

    def write(per_s: float, during: Callable[[], float]) -> tuple[Writes, float]:
        with Writing(addresses, workload, per_s) as writing:
            result = during()
        return writing.writes(), result

    def rest() -> float:
        time.sleep(load_s)
        return load_s

    fastest, _ = write(inf, rest)
    half_per_s = fastest.per_s / 2
    before, _ = write(half_per_s, rest)
    space_before = system.space()
    say(f"{fastest.per_s:.0f} writes/s at most; now the buckets move, at {half_per_s:.0f} writes/s")
    version, terms = system.version(), system.terms()
    during, loaded_s = write(half_per_s, lambda: system.move(system.OTHER))
    frozen_ms, elections = system.frozen_ms(version), system.terms() - terms
    say(f"they have moved in {loaded_s:.1f} s; now they move back without clients")
    idle_s = system.move(system.GID)
    return Result(
        fastest,
        before,
        during,
        size_mb / loaded_s,
        size_mb / idle_s,
        frozen_ms,
        elections,
        space_before,
        system.space(),
    )


TITLES = ("", "writes/s", "p99 ms", "longest ms", "errors")


def report(kind: str, result: Result) -> list[str]:
    """Return the measurements as text."""
    parts = {
        "as fast as possible": result.fastest,
        "half of it, before": result.before,
        "half of it, during": result.during,
    }
    rows = [writes.row(name) for name, writes in parts.items()]
    before, after = result.space_before, result.space_after
    return [
        f"data {kind}",
        *columns(TITLES, rows),
        f"moved at {result.loaded_mb_per_s:.1f} MB/s during writes, "
        f"{result.idle_mb_per_s:.1f} MB/s without",
        f"freezes of buckets: {median(result.frozen_ms):.0f} ms in the median of"
        f" {len(result.frozen_ms)} moves, {result.frozen_ms[-1]} ms at most;"
        f" {result.elections} elections meanwhile",
        f"disk of a node: {before.disk_mib:,.0f} MiB before, {after.disk_mib:,.0f} afterwards; "
        f"memory: {before.memory_mib:,.0f} MiB before, {after.memory_mib:,.0f} afterwards",
    ]


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="python -m bench.move",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--quick", action="store_true", help=f"only {QUICK_ROWS:,} rows")
    parser.add_argument("--json", metavar="FILE", help="write the figures to a file too")
    args = parser.parse_args(argv)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    print(python_build(), flush=True)
    BUILD.mkdir(parents=True, exist_ok=True)
    directory = Path(tempfile.mkdtemp(prefix="bench-move-", dir=BUILD))
    rows, load_s = (QUICK_ROWS, QUICK_LOAD_S) if args.quick else (ROWS, LOAD_S)
    results = {}
    try:
        for kind, options in KINDS.items():
            system = MovingSystem(kind.replace(" ", "-"), f"eraft, data {kind}", "cython")
            try:
                system.start(directory)
                results[kind] = measure(system, rows, load_s, options)
            finally:
                stop(system)
            print("\n".join(report(kind, results[kind])), end="\n\n", flush=True)
    except (EraftError, OSError) as error:
        say(f"bench: {error}")
        return 1
    except KeyboardInterrupt:
        say("bench: interrupted")
        return 1
    finally:
        shutil.rmtree(directory, ignore_errors=True)
    if args.json:
        measurements = {kind: asdict(result) for kind, result in results.items()}
        Path(args.json).write_bytes(orjson.dumps(measurements, option=orjson.OPT_INDENT_2))
    return int(any(result.during.errors for result in results.values()))


if __name__ == "__main__":
    sys.exit(main())
