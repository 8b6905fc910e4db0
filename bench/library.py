"""`python -m bench.library`: a replicated counter on both interfaces of eraft, and on PySyncObj.

Three processes on this machine keep the counter, with their logs on its disk. One of them writes,
the leader or a follower. The command prints the table of docs/internals/benchmarks.md, with the
medians of all rounds. It installs PySyncObj into the cache of the tests.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from typing import Any

from bench.comparison import exit_code
from bench.library_member import METHODS, PROPOSALS, PYSYNCOBJ
from bench.programs import say
from eraft.cli.arguments import positive
from eraft.tools.failures import CommandFailed
from eraft.tools.supervisor.lifecycle.processes import wait_until
from eraft.tools.supervisor.local_cluster.free_ports import choose_base_port
from tests.clients.library import Missing, install_packages

ROOT = Path(__file__).resolve().parents[1]
SYSTEMS = (METHODS, PROPOSALS, *PYSYNCOBJ)
LOADS = tuple((role, in_flight) for role in ("leader", "follower") for in_flight in (1, 64))
TITLES = ("Writer", "In flight", "Library", "Writes/s", "p50 ms", "p99 ms")
MEMBERS = 3
START_S = 60.0
WARM_UP_S = 0.2

Member = subprocess.Popen[str]
Figures = tuple[float, float, float]
"""Writes per second, and the median and the 99th percentile of their latency in ms."""


@contextmanager
def members(system: str, packages: str) -> Iterator[list[Member]]:
    base = choose_base_port(MEMBERS, 1)
    peers = [f"127.0.0.1:{base + n}" for n in range(MEMBERS)]
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join((str(ROOT), packages))}
    with ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory())
        started = []
        for node_id in range(1, MEMBERS + 1):
            own = (system, str(node_id), f"{directory}/n{node_id}")
            member = subprocess.Popen(
                [sys.executable, "-m", "bench.library_member", *own, *peers],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
                env=environment,
            )
            started.append(stack.enter_context(member))
            stack.callback(member.kill)
        yield started


def ask(member: Member, line: str) -> Any:
    assert member.stdout is not None
    print(line, file=member.stdin, flush=True)
    if answer := member.stdout.readline():
        return json.loads(answer)
    raise CommandFailed("a member has ended")


def measure(started: list[Member], role: str, in_flight: int, run_s: float) -> Figures:
    by_role: dict[str | None, Member] = {}

    def has_leader() -> bool:
        by_role.clear()
        by_role.update((ask(it, "role"), it) for it in started)
        return by_role.keys() == {"leader", "follower"}

    if not wait_until(has_leader, START_S):
        raise CommandFailed("the members have elected no leader")
    ask(by_role[role], f"run {in_flight} {WARM_UP_S}")
    latencies_s, duration_s = ask(by_role[role], f"run {in_flight} {run_s}")
    if not latencies_s:
        raise CommandFailed("no write was acknowledged")
    p99_s = sorted(latencies_s)[int(0.99 * len(latencies_s))]
    return len(latencies_s) / duration_s, 1000 * median(latencies_s), 1000 * p99_s


def table(rounds: int, run_s: float) -> list[str]:
    """Return the lines of a table in Markdown. The systems take turns, so that noise hits all."""
    try:
        packages = install_packages("pysyncobj_libraries")
    except Missing as error:
        raise CommandFailed(str(error)) from error
    found: dict[tuple[str, int, str], list[Figures]] = {
        (*load, system): [] for load in LOADS for system in SYSTEMS
    }
    for number in range(1, rounds + 1):
        for system in SYSTEMS:
            say(f"round {number}: {system}")
            with members(system, packages) as started:
                for load in LOADS:
                    found[*load, system].append(measure(started, *load, run_s))
    rows = [TITLES, ("-", "-:", "-", "-:", "-:", "-:")]
    for (role, in_flight, system), runs in found.items():
        rate, p50_ms, p99_ms = map(median, zip(*runs, strict=True))
        figures = f"{rate:,.0f}", f"{p50_ms:.1f}", f"{p99_ms:.1f}"
        rows.append((role, str(in_flight), system, *figures))
    return [f"| {' | '.join(row)} |" for row in rows]


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m bench.library", description=__doc__)
    parser.add_argument("--rounds", type=positive, default=3, metavar="N", help="(default 3)")
    parser.add_argument("--seconds", type=float, default=3.0, help="of each run (default 3)")
    args = parser.parse_args(arguments)
    return exit_code(lambda: print("\n".join(table(args.rounds, args.seconds))))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
