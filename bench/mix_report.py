"""Results of the mixed loads as text, as Markdown and as a chart.

As a program it prints, as Markdown, a file that `make bench-redis` or `make bench-peers` has
written with --json.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median
from typing import Any

import orjson

from bench import mixes
from bench.comparison import exit_code
from bench.mix_client import Run
from eraft.errors import ConfigError
from eraft.tools.bench import chart
from eraft.tools.bench.chart import Panel

LINE = "{:<16}{:<15}{:>10}{:>8}{:>11}{:>9}{:>9}{:>9}  {}"
HEAD = LINE.format("", "", "ops/s", "CPU us", "client us", "p50 ms", "p99", "p99.9", "eraft has")
SUBJECT = "eraft"
CLIENTS = "64 clients unless a load says otherwise."
GUARANTEES = (
    "eraft and etcd answer a write when 2 of 3 nodes have synced it; "
    "+2 means that only the primary has, and two replicas follow."
)


@dataclass(slots=True)
class Row:
    """One load on all systems."""

    name: str
    title: str
    setup: str
    seconds: float
    fixed_rate: bool
    runs: dict[str, list[Run]]
    """The run of each round, by the title of the system."""

    def median(self, system: str, measure: str) -> float:
        return float(median(getattr(run, measure) for run in self.runs[system]))

    def ratio(self, other: str) -> float:
        """Return eraft's throughput as a multiple of the other's, or its p99 at a fixed rate."""
        measure = "p99_ms" if self.fixed_rate else "ops_per_s"
        pairs = zip(self.runs[SUBJECT], self.runs[other], strict=True)
        return float(median(getattr(one, measure) / getattr(two, measure) for one, two in pairs))

    def compared(self, other: str) -> bool:
        return other != SUBJECT and {SUBJECT, other} <= self.runs.keys()


@dataclass(slots=True)
class Results:
    """All rows of one command, as they are saved."""

    rounds: int
    machine: str = ""
    rows: list[Row] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    repeated: list[str] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)

    def footnotes(self) -> list[str]:
        """Return how the rows were measured."""
        return [
            f"Medians of {self.rounds} rounds; a fixed rate runs once. {self.machine}.",
            f"{CLIENTS} CPU time is that of all servers for an operation. Latencies are those of "
            "whole pipelines, and at a fixed rate count from the planned moment.",
            *self.notes,
            *(f"Repeated: {it}" for it in self.repeated),
            *(f"Failed: {it}" for it in self.failures),
        ]


def read(path: Path) -> Results:
    """Return the results in a file; ConfigError if it has none."""
    try:
        saved: dict[str, Any] = orjson.loads(path.read_bytes())["mixed"]
        saved["rows"] = [Row(**{**row, "runs": _runs(row["runs"])}) for row in saved["rows"]]
        return Results(**saved)
    except (orjson.JSONDecodeError, KeyError, TypeError) as error:
        raise ConfigError(f"{path} has no results of mixed loads") from error


def _runs(saved: dict[str, list[dict[str, float]]]) -> dict[str, list[Run]]:
    return {system: [Run(**run) for run in runs] for system, runs in saved.items()}


def lines(row: Row) -> list[str]:
    """Return a line for each system, to stand under HEAD."""
    found = []
    for system in row.runs:
        ratio = ""
        if row.compared(system):
            ratio = f"{row.ratio(system):.2f} x this {'p99' if row.fixed_rate else 'rate'}"
        costs = (
            f"{row.median(system, it):.1f}" for it in ("cpu_us_per_op", "client_cpu_us_per_op")
        )
        latencies = (f"{row.median(system, it):.2f}" for it in ("p50_ms", "p99_ms", "p999_ms"))
        rate = f"{row.median(system, 'ops_per_s'):,.0f}"
        name = "" if found else row.name
        found.append(LINE.format(name, system, rate, *costs, *latencies, ratio).rstrip())
    return found


def markdown(results: Results) -> list[str]:
    """Return a table of the throughput, and one of CPU time and latencies."""
    systems = list(dict.fromkeys(system for row in results.rows for system in row.runs))
    others = [it for it in systems if any(row.compared(it) for row in results.rows)]

    def rate(row: Row, system: str) -> str:
        return f"{row.median(system, 'ops_per_s'):,.0f}" if system in row.runs else "-"

    def ratio(row: Row, other: str) -> str:
        return "p99: " * row.fixed_rate + f"{row.ratio(other):.2f}" if row.compared(other) else "-"

    def cost(row: Row, system: str) -> str:
        if system not in row.runs:
            return "-"
        cpu_us, p50_ms, p99_ms = (
            row.median(system, it) for it in ("cpu_us_per_op", "p50_ms", "p99_ms")
        )
        return f"{cpu_us:.1f}; {p50_ms:.1f} / {p99_ms:.1f}"

    rates = [["operations per second", "data", *systems, *(f"x {it}" for it in others)]]
    costs = [["CPU us; p50 / p99 in ms", *systems]]
    for row in results.rows:
        ratios = [ratio(row, it) for it in others]
        rates.append([row.title, row.setup, *(rate(row, it) for it in systems), *ratios])
        costs.append([row.title, *(cost(row, it) for it in systems)])
    return [*_table(rates), "", *_table(costs), "", *results.footnotes()]


def _table(rows: list[list[str]]) -> list[str]:
    head, *body = (f"| {' | '.join(row)} |" for row in rows)
    return [head, "|" + "-|" * len(rows[0]), *body]


def draw(results: Results) -> str:
    """Return the throughput of each load as a chart, or its p99 at a fixed rate."""
    if not results.rows:
        raise ConfigError("there is no load to draw")
    common = results.rows[0].setup
    panels = []
    for row in results.rows:
        title = row.title + ": p99 in ms" * row.fixed_rate
        known = [*common.split(", "), *title.split()]
        if differing := [it for it in row.setup.split(", ") if it not in known]:
            title += f" ({', '.join(differing)})"
        measure = "p99_ms" if row.fixed_rate else "ops_per_s"
        panels.append(Panel(title, [(it, row.median(it, measure)) for it in row.runs]))
    notes = [GUARANTEES, f"{CLIENTS} All share {results.machine}."]
    return chart.draw(f"Operations per second: {common}", panels, notes)


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m bench.mix_report", description=__doc__)
    parser.add_argument("file", type=Path, metavar="FILE.json")
    parser.add_argument(
        "--only",
        type=mixes.chosen,
        default=mixes.MIXES,
        metavar="WORD,...",
        help=f"some of {', '.join(mixes.WORDS)}",
    )
    parser.add_argument("--chart", type=Path, metavar="FILE", help="draw them too, as SVG")
    args = parser.parse_args(argv)
    return exit_code(lambda: show(args))


def show(args: argparse.Namespace) -> None:
    results = read(args.file)
    results.rows = [row for row in results.rows if row.name in [mix.name for mix in args.only]]
    print("\n".join(markdown(results)))
    if args.chart:
        args.chart.write_text(draw(results))


if __name__ == "__main__":
    sys.exit(main())
