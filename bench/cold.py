"""`python -m bench.cold`: how reads from the disk delay a client that reads only cached keys.

Three nodes with one group have ten times as much data as `cache_bytes`, and their files are dropped
from the page cache again and again. One client reads a few keys, alone and beside two loads of the
same rate. One load reads all keys, the other only cached ones: the difference is due to the disk,
the rest to sharing the CPU.
"""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from statistics import median
from typing import NamedTuple

from bench import mix_client
from bench.comparison import exit_code
from bench.mix_client import Run
from bench.mixes import GETS, Mix, Setup
from bench.programs import say
from bench.systems import Eraft, alone
from eraft import limits
from eraft.cli.arguments import positive
from eraft.tools.failures import CommandFailed
from eraft.tools.terminal.layout import columns

VALUE_BYTES = 1000
ALL_KEYS = Setup(1, 10 * limits.MIN_CACHE_BYTES // VALUE_BYTES, VALUE_BYTES)
COLD = Mix("cold", "all keys", GETS, ALL_KEYS)
CACHED = Mix("cached", "cached keys", GETS, replace(ALL_KEYS, keys=100))
CLIENT = replace(CACHED, clients=1)
RATES = (1000, 4000, 0)
"""Of the loads, in reads per second; 0 for as many as the disk allows."""
RUN_S, WARM_UP_S = 0.6, 0.2
DROP_S = 0.25
"""In this time the loads read a few percent of the data into the page cache."""


class SmallCaches(Eraft):
    """A cluster with the smallest `cache_bytes`."""

    def start(self, directory: Path) -> None:
        self._directory = directory / self.name
        cache = "--cache-bytes", str(limits.MIN_CACHE_BYTES)
        self._run("start", "--groups", "1", "--mode", "cluster", *cache)
        self._check_build()

    def drop_files(self) -> None:
        """Drop the state stores from the page cache."""
        assert self._directory is not None
        for path in self._directory.glob("*/state/*.sst"):
            with suppress(FileNotFoundError), path.open("rb") as file:  # a compaction removes it
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


class Point(NamedTuple):
    """A run of the client and of the load beside it."""

    client: Run
    load: Run


def beside(cluster: SmallCaches, load: Mix) -> Point:
    """Run the client within a run of the load."""
    with ThreadPoolExecutor(2) as threads:
        loaded = threads.submit(mix_client.run, cluster, load, RUN_S + WARM_UP_S, WARM_UP_S)
        client = threads.submit(mix_client.run, cluster, CLIENT, RUN_S, WARM_UP_S)
        while not loaded.done():
            cluster.drop_files()
            time.sleep(DROP_S)
        return Point(client.result(), loaded.result())


def one_round(cluster: SmallCaches) -> Iterator[tuple[str, list[float]]]:
    """Yield the name and the figures of each load."""
    alone = mix_client.run(cluster, CLIENT, RUN_S, WARM_UP_S)
    yield "none", [0, 0, alone.p50_ms, alone.p99_ms, 1]
    for rate in RATES:
        cold = beside(cluster, replace(COLD, rate=rate))
        cached = beside(cluster, replace(CACHED, rate=rate or round(cold.load.ops_per_s)))
        for mix, (client, load) in ((COLD, cold), (CACHED, cached)):
            slower = alone.ops_per_s / client.ops_per_s
            figures = [load.ops_per_s, load.p50_ms, client.p50_ms, client.p99_ms, slower]
            yield f"{mix.title}, {rate or 'max'}", figures


def measure(cluster: SmallCaches, rounds: int) -> list[str]:
    """Return the table of the medians; CommandFailed if the leader is deposed meanwhile."""
    leader = cluster.target()
    found: dict[str, list[list[float]]] = {}
    for _ in range(rounds):
        for name, figures in one_round(cluster):
            found.setdefault(name, []).append(figures)
    if cluster.target() != leader:
        raise CommandFailed("the leader was deposed")
    cells = []
    for name, runs in found.items():
        rate, *others = map(median, zip(*runs, strict=True))
        cells.append((name, f"{rate:,.0f}", *(f"{it:.2f}" for it in others)))
    titles = ("load", "reads/s", "p50 ms", "client: p50 ms", "p99 ms", "x slower than alone")
    return columns(titles, cells)


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m bench.cold", description=__doc__)
    parser.add_argument("--rounds", type=positive, default=3, metavar="N", help="(default 3)")
    parser.add_argument("--checkout", type=Path, metavar="DIR", help="another one, which is built")
    args = parser.parse_args(arguments)

    def work() -> None:
        with alone(SmallCaches, args.checkout) as cluster:
            say(f"writing {ALL_KEYS}")
            mix_client.fill(cluster, ALL_KEYS)
            cluster.settle()
            print("\n".join(measure(cluster, args.rounds)))

    return exit_code(work)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
