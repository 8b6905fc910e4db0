"""`make bench`: compiled code against pure Python, in the hot paths and in a whole node.

The microbenchmarks are in `bench/test_hot_*.py`. pytest-benchmark runs them on both
implementations in one process. The group of a benchmark is its hot path, and
`extra_info["impl"]` is the implementation that it measured. The whole node is
measured as by `eraft bench --compare`.
"""

from __future__ import annotations

import argparse
import importlib
import os
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import orjson

from bench.programs import python_build
from eraft._impl import load_twin
from eraft.cli import bench_command
from eraft.cli.arguments import seconds
from eraft.cli.main import INTERRUPTED
from eraft.errors import ConfigError, EraftError
from eraft.tools.bench import chart, measuring, own_clusters, reports
from eraft.tools.bench.reports import COMPILED, PURE
from eraft.tools.failures import CommandFailed

ROOT = Path(__file__).parent.parent
MODULES = (
    "apply",
    "commit",
    "entry_log",
    "fast_reads",
    "frames",
    "hashing",
    "resp",
    "row_codec",
    "wal",
)
ROW = "{:<44}{:>14}{:>19}{:>7}"
TITLES = ("hot path", "pure us/batch", "compiled us/batch", "ratio")
UNSTEADY = 0.2
"""A time is unsteady if its interquartile range is more than this share of its median."""
NODE_S = 2.0


def check_builds() -> None:
    """Raise ConfigError unless one implementation is compiled, without tracing, and one is not."""
    for name in MODULES:
        try:
            compiled = load_twin(name, COMPILED)
            pure = load_twin(name, PURE)
        except ImportError as error:
            raise ConfigError(f"{error}: an implementation is missing; run `make build`") from error
        if not str(compiled.__file__).endswith(".so"):
            raise ConfigError(f"{compiled.__name__} is not compiled: {compiled.__file__}")
        if not str(pure.__file__).endswith(".py"):
            raise ConfigError(f"{pure.__name__} is not Python: {pure.__file__}")
    if importlib.import_module("eraft._core.stamp").TRACED:
        raise ConfigError(
            "the compiled modules are built with line tracing, which must not be measured: "
            "build again without ERAFT_TRACE"
        )


def measure(args: Sequence[str]) -> Iterator[dict[str, Any]]:
    """Run the benchmarks and yield their results as they come; `args` go to pytest."""
    readable, writable = os.pipe()
    command = [sys.executable, "-m", "pytest", str(ROOT / "bench"), "--benchmark-only", "-q"]
    command += ["--benchmark-quiet", f"--results-fd={writable}", "--no-header", *args]
    with (
        open(readable, "rb") as results,
        tempfile.TemporaryFile("w+") as output,
        subprocess.Popen(
            command, cwd=ROOT, stdout=output, stderr=output, pass_fds=[writable]
        ) as process,
    ):
        os.close(writable)
        try:
            yield from map(orjson.loads, results)
            if process.wait():
                output.seek(0)
                raise CommandFailed(f"{output.read()}\nthe benchmarks failed")
        finally:
            process.kill()


def medians_us(measurements: list[dict[str, Any]]) -> dict[str, dict[str, float]]:
    """Return the median time of a batch by hot path and implementation.

    ConfigError unless each hot path was measured once on each implementation.
    """
    found: dict[str, dict[str, float]] = {}
    for measurement in measurements:
        path, impl = (
            measurement["group"] or measurement["name"],
            measurement["extra_info"].get("impl"),
        )
        by_impl = found.setdefault(path, {})
        if impl not in (PURE, COMPILED) or impl in by_impl:
            raise ConfigError(
                f"bench {measurement['fullname']}: implementation {impl!r} of {path!r}"
            )
        by_impl[impl] = measurement["stats"]["median"] * 1e6
    for path, by_impl in found.items():
        if len(by_impl) != 2:
            raise ConfigError(f"hot path {path!r}: measured on {', '.join(by_impl)} only")
    return found


def table(medians: dict[str, dict[str, float]]) -> list[str]:
    """Return a row for each hot path."""
    return [
        ROW.format(
            path, f"{us[PURE]:,.1f}", f"{us[COMPILED]:,.1f}", f"{us[PURE] / us[COMPILED]:.1f}"
        )
        for path, us in medians.items()
    ]


def is_unsteady(measurement: dict[str, Any]) -> bool:
    return bool(measurement["stats"]["iqr"] > UNSTEADY * measurement["stats"]["median"])


def show_hot_paths(results: Iterable[dict[str, Any]]) -> dict[str, dict[str, float]]:
    """Print each hot path as soon as it has both results; return all medians."""
    print(ROW.format(*TITLES), flush=True)
    seen = []
    for result in results:
        seen.append(result)
        pair = [it for it in seen if it["group"] == result["group"]]
        if len(pair) == 2:
            mark = "  unsteady" if any(map(is_unsteady, pair)) else ""
            print(*table(medians_us(pair)), mark, sep="", flush=True)
    if not seen:
        raise ConfigError("no hot path was measured")
    if any(map(is_unsteady, seen)):
        print(
            f"unsteady: the middle half of the times spans more than {UNSTEADY:.0%} of the median"
        )
    return medians_us(seen)


def conclusion(hot: list[float], node: dict[str, float]) -> tuple[str, chart.Panel]:
    """Return the sentence and the picture for the gains of the hot paths and of a node."""
    sentence = f"Compiled, the hot paths are {reports.span(hot)} times as fast as in pure Python"
    if node:
        sentence += f", and a whole node {reports.span(node.values())} times"
    bars = [
        ("pure Python", 1.0),
        *((f"whole node, {op.upper()}", gain) for op, gain in node.items()),
        ("hot paths, min", min(hot)),
        ("hot paths, median", statistics.median(hot)),
        ("hot paths, max", max(hot)),
    ]
    return f"{sentence}.", chart.Panel("speed, as a multiple of pure Python", bars)


def run(args: argparse.Namespace, pytest_args: Sequence[str]) -> int:
    check_builds()
    if not args.no_node:
        own_clusters.check()
    print(python_build())
    medians = show_hot_paths(measure(pytest_args))
    if args.json:
        Path(args.json).write_bytes(orjson.dumps(medians, option=orjson.OPT_INDENT_2))
    node: dict[str, float] = {}
    if not args.no_node:
        print(flush=True)
        both = measuring.compare(replace(bench_command.COMPARED, seconds=args.seconds))
        print(*reports.comparison_table(both), sep="\n")
        if any(map(reports.has_errors, both.values())):
            return 1
        node = reports.gains(both)
    sentence, panel = conclusion([us[PURE] / us[COMPILED] for us in medians.values()], node)
    print("", sentence, "", *chart.as_text(panel), sep="\n")
    if args.chart:
        Path(args.chart).write_text(chart.draw("Compiled against pure Python", [panel]))
    return 0


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="python -m bench",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        epilog="Other arguments, such as -k log, go to pytest.",
    )
    parser.add_argument("--json", metavar="FILE", help="write the times of the hot paths to a file")
    parser.add_argument("--chart", metavar="FILE", help="write the picture to a file, as SVG")
    parser.add_argument(
        "--seconds",
        type=seconds,
        default=NODE_S,
        metavar="S",
        help=f"time per load of the whole node (default {NODE_S:g})",
    )
    parser.add_argument("--no-node", action="store_true", help="measure only the hot paths")
    try:
        return run(*parser.parse_known_args())
    except (EraftError, OSError) as error:
        print(f"bench: {error}", file=sys.stderr)
        return 2 if isinstance(error, ConfigError) else 1
    except KeyboardInterrupt:
        return INTERRUPTED


if __name__ == "__main__":
    sys.exit(main())
