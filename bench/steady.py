"""Loads of real sizes that last a minute, so that they meet flushes, compactions and rewrites.

Each run has a new system to itself: background work that one leaves would slow down the next.
"""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from bench import mix_client
from bench.clients import LoadFailed
from bench.comparison import running
from bench.goals import Figure, Figures
from bench.mixes import SETS, Mix, Setup
from bench.part_rounds import Rounds, cell
from bench.programs import say
from bench.systems import Redis, Store
from eraft import limits
from eraft.tools.failures import CommandFailed
from eraft.tools.terminal.layout import columns

RUN_S, QUICK_RUN_S = 60.0, 1.0
JOB_WAITS_S = 3
"""The queue has the jobs of so many seconds before the workers begin."""
PUSH, POP = "1 LPUSH KEY PAYLOAD", "1 BRPOP KEY 1"
_JOBS = Mix("", "", (PUSH, POP), Setup(1, 1, 16_384), clients=32)
_SETS = Mix("", "", SETS, Setup(1, 20_000, 16_384))


class Load(NamedTuple):
    """A load. Its rate is that of jobs, each of which is two requests, or of SETs."""

    title: str
    mix: Mix


LOADS = {
    "steady-jobs": Load("1,000 jobs a second, of 0.5 to 16 KB", replace(_JOBS, rate=1000)),
    "steady-many-jobs": Load("1,500 such jobs a second", replace(_JOBS, rate=1500)),
    "steady-sets": Load("700 SETs of 16 KB a second", replace(_SETS, rate=700)),
    "steady-saturated": Load("SETs of 16 KB, as many as are answered", _SETS),
}


def measure(store: Store, mix: Mix, seconds: float) -> Figures:
    """Load an empty system once; LoadFailed if a request fails."""
    has_jobs = POP in mix.requests
    if has_jobs:
        mix_client.send(store, replace(mix, requests=(PUSH,)), mix.rate * JOB_WAITS_S)
    else:
        mix_client.fill(store, mix.setup)
    store.settle()
    os.sync()
    leader = store.target().pid
    before_bytes = rocksdb_bytes(leader)
    run = (mix_client.run_jobs if has_jobs else mix_client.run)(store, mix, seconds, 0)
    figures = {
        Figure("per second"): run.ops_per_s,
        Figure("p50 ms"): run.p50_ms,
        Figure("p99"): run.p99_ms,
        Figure("p99.9"): run.p999_ms,
        Figure("max"): run.max_ms,
        Figure("CPU us"): run.cpu_us_per_op,
        Figure("peak MiB"): peak_bytes(leader) / limits.MIB,
    }
    if isinstance(store, Redis):
        return figures | {Figure("replicas' lag, MiB"): store.lag_bytes() / limits.MIB}
    written_bytes = rocksdb_bytes(leader) - before_bytes
    return figures | {Figure("RocksDB's bytes per byte"): written_bytes / run.value_bytes}


def rocksdb_bytes(pid: int) -> int:
    """Return what the threads of a node's flushes and compactions have written."""
    size_bytes = 0
    for task in Path(f"/proc/{pid}/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):
            if (task / "comm").read_text().startswith("rocksdb"):
                size_bytes += _number(task / "io", "wchar")
    return size_bytes


def peak_bytes(pid: int) -> int:
    """Return the most memory that a process has had."""
    return _number(Path(f"/proc/{pid}/status"), "VmHWM") * limits.KIB


def _number(path: Path, name: str) -> int:
    return int(path.read_text().partition(f"{name}:")[2].split()[0])


def compare(
    name: str,
    stores: Callable[[], Sequence[Store]],
    rounds: int,
    directory: str | None,
    *,
    quick: bool,
) -> dict[str, Rounds]:
    """Measure a load on systems in turn, print its table, and return the values by title."""
    title, mix = LOADS[name]
    seconds = QUICK_RUN_S if quick else RUN_S
    mix = mix.with_at_most(100) if quick else mix
    found: dict[Figure, Rounds] = defaultdict(lambda: defaultdict(list))
    for index in range(rounds):
        # The order alternates, so that no system always comes first.
        for store in stores()[:: -1 if index % 2 else 1]:
            say(f"round {index + 1} of {rounds}, {name}: {store.title}")
            with running([store], directory) as machine:
                try:
                    figures = measure(store, mix, seconds)
                except LoadFailed as error:
                    raise CommandFailed(f"{store.title}, {name}: {error}") from error
            for figure, value in figures.items():
                found[figure][store.name].append(value)
    rows = [(it.title, *(cell(each.get(it.name)) for each in found.values())) for it in stores()]
    print(f"{name}: {title}, for {seconds:g} s\nmedian of {rounds} rounds; {machine}")
    print(*columns(("", *(it.title for it in found)), rows), "", sep="\n", flush=True)
    return {figure.title: values for figure, values in found.items()}
