"""The results of `eraft bench`, as text and as a chart."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from eraft.diagnosis.advice import listed
from eraft.tools.bench import chart
from eraft.tools.terminal import layout

Report = dict[str, Any]
Row = dict[str, Any]

COMPILED = "cython"
PURE = "python"
IMPLS = {COMPILED: "compiled", PURE: "pure Python"}
CHARTED = {
    "ops_per_s": "operations per second",
    "nodes_cpu_us_per_op": "CPU us per operation, all nodes",
    "p50_ms": "latency in ms, median",
    "p99_ms": "latency in ms, 99% are below",
}


def draw(report: Report) -> str:
    """Return the report as an SVG chart."""
    panels = [
        chart.Panel(title, [(row["op"].upper(), row[name]) for row in report["operations"]])
        for name, title in CHARTED.items()
        if report["operations"][0][name] is not None
    ]
    return chart.draw(summary(report), panels, remarks(report))


def summary(report: Report) -> str:
    return f"{report['nodes']} nodes ({report['impl']}), {_load(report)}"


def _load(report: Report) -> str:
    parts = [
        f"{report['clients']} clients, pipeline {report['pipeline']}, {report['keys']} keys",
        f"values of {report['value_bytes']} bytes",
    ]
    skewed = [row for row in report["operations"] if row["zipf"]]
    if skewed:
        only = "" if len(skewed) == len(report["operations"]) else " for YCSB"
        parts.append(f"zipf {skewed[0]['zipf']:g}{only}")
    if report["rate_per_s"]:
        parts.append(f"{report['rate_per_s']:,} a second")
    if report["tls"]:
        parts.append("TLS")
    return ", ".join(parts)


def has_errors(report: Report) -> bool:
    has_failed = any(row["errors"] for row in report["operations"])
    return has_failed or report["keys_deleted"] is False


def are_down(node_ids: Sequence[int]) -> str:
    """Return a text such as "nodes 2 and 3 are down"."""
    return f"{listed('node', node_ids)} {'is' if len(node_ids) == 1 else 'are'} down"


TITLES = (
    *("op", "operations", "ops/s", "p50 ms", "p99 ms", "p99.9 ms"),
    *("CPU us/op", "retries", "busiest node us/op"),
)
# Above this share of one core, the load generator may be the bottleneck.
GENERATOR_BUSY = 0.9
# A run counts as having reached its --rate if it has made this share of it.
RATE_REACHED = 0.95
NOTABLY_LATE = 0.25
"""The share of the median latency from which the generator's own delay is mentioned."""


def describe(report: Report) -> list[str]:
    """Return the report as lines of text."""
    rows: list[tuple[str, ...]] = [
        (
            row["op"],
            f"{row['operations']:,}",
            f"{row['ops_per_s']:,.0f}",
            f"{row['p50_ms']:.2f}",
            f"{row['p99_ms']:.2f}",
            f"{row['p999_ms']:.2f}",
            _cpu(row["nodes_cpu_us_per_op"]),
            str(row["retries"]),
            _cpu(row["busiest_cpu_us_per_op"]),
        )
        for row in report["operations"]
    ]
    lines = [summary(report), "", *layout.columns(TITLES, rows)]
    if any(row["op"] == "list" for row in report["operations"]):
        lines.append(
            "list: each operation is one job of a queue, pushed by LPUSH and taken by BRPOP"
        )
    if all(row["nodes_cpu_us_per_op"] is None for row in report["operations"]):
        lines.append("CPU: not all nodes run on this machine")
    return [*lines, *remarks(report)]


def _cpu(used_us: float | None) -> str:
    return "-" if used_us is None else f"{used_us:.1f}"


def remarks(report: Report) -> list[str]:
    """Return the errors, and the reasons why figures are not those of the cluster."""
    lines = [
        f"{row['op']}: {text}"
        for row in report["operations"]
        for text in _remarks(row, report["rate_per_s"])
    ]
    if down := report["nodes_down"]:
        lines.append(f"!! {are_down(down)}, so these are not the figures of a healthy cluster")
    return lines


def _remarks(row: Row, rate_per_s: int | None) -> Iterator[str]:
    if row["operations"]:
        yield from _limits_of_figures(row, rate_per_s)
    yield from (f"ERROR {count} x {text}" for text, count in row["errors"].items())


def _limits_of_figures(row: Row, rate_per_s: int | None) -> Iterator[str]:
    if row["bench_cpu_share"] > GENERATOR_BUSY:
        yield "eraft bench kept a core busy; the cluster may be faster"
    elif row["bench_cpu_share"] + row["bench_wait_share"] > GENERATOR_BUSY:
        yield "eraft bench was busy or waited for a core all the time; the cluster may be faster"
    if rate_per_s and row["ops_per_s"] < RATE_REACHED * rate_per_s:
        yield f"the rate of {rate_per_s:,} a second was not reached; latencies include the backlog"
    elif row["bench_late_ms"] > NOTABLY_LATE * row["p50_ms"]:
        yield f"eraft bench itself adds {row['bench_late_ms']:.2f} ms to the mean latency"


COMPARED_TITLES = (
    *("op", "pure ops/s", "compiled ops/s"),
    *("pure CPU us/op", "compiled CPU us/op", "ratio"),
)


def _pairs(both: dict[str, Report]) -> Iterator[tuple[Row, Row]]:
    return zip(both[PURE]["operations"], both[COMPILED]["operations"], strict=True)


def _gain(pure: Row, compiled: Row) -> float:
    """Return the ratio of CPU times, 0 if unknown. Throughput also depends on disk and clients."""
    compiled_us = compiled["nodes_cpu_us_per_op"]
    return pure["nodes_cpu_us_per_op"] / compiled_us if compiled_us else 0.0


def gains(both: dict[str, Report]) -> dict[str, float]:
    """Return how many times as fast compiled nodes are, for the operations that tell."""
    return {pair[0]["op"]: gain for pair in _pairs(both) if (gain := _gain(*pair))}


def span(ratios: Iterable[float]) -> str:
    """Return the range of some ratios, such as "3.1 to 12"."""
    ordered = sorted(ratios)
    low, high = (f"{it:.1f}" if it < 10 else f"{it:.0f}" for it in (ordered[0], ordered[-1]))
    return low if low == high else f"{low} to {high}"


def comparison_table(both: dict[str, Report]) -> list[str]:
    """Return the figures of both implementations as lines of text."""
    rows: list[tuple[str, ...]] = [
        (
            pair[0]["op"],
            *(f"{row['ops_per_s']:,.0f}" for row in pair),
            *(f"{row['nodes_cpu_us_per_op']:.1f}" for row in pair),
            f"{gain:.1f}" if (gain := _gain(*pair)) else "-",
        )
        for pair in _pairs(both)
    ]
    return [
        f"{both[COMPILED]['nodes']} nodes, {_load(both[COMPILED])}",
        "",
        *layout.columns(COMPARED_TITLES, rows),
        *_remarks_on_both(both),
    ]


def _remarks_on_both(both: dict[str, Report]) -> list[str]:
    return [f"{title}, {line}" for impl, title in IMPLS.items() for line in remarks(both[impl])]


def describe_comparison(both: dict[str, Report]) -> list[str]:
    """Return the table of a comparison, and its result in a sentence."""
    result = "The run was too short to measure CPU time."
    if found := gains(both):
        result = (
            f"Compiled, a whole node is {span(found.values())} times as fast as in pure Python,"
            " by CPU time per operation."
        )
    return [*comparison_table(both), "", result]


def draw_comparison(both: dict[str, Report]) -> str:
    """Return a comparison as an SVG chart."""
    panels = [
        chart.Panel(
            f"{pure['op'].upper()}: {CHARTED[name]}",
            [(IMPLS[COMPILED], compiled[name]), (IMPLS[PURE], pure[name])],
        )
        for pure, compiled in _pairs(both)
        for name in ("ops_per_s", "nodes_cpu_us_per_op")
    ]
    title = f"{both[COMPILED]['nodes']} nodes, {_load(both[COMPILED])}"
    return chart.draw(title, panels, _remarks_on_both(both))
