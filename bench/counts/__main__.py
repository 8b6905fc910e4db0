"""Count the instructions that a node's main thread runs for one operation. Needs valgrind."""

from __future__ import annotations

import argparse
import os
import shutil
import sys
from collections.abc import Collection, Sequence
from functools import partial
from pathlib import Path

from bench.counts import record, report, saved
from bench.counts.exit_status import status_of
from bench.counts.loads import LOADS
from bench.counts.meters import Calls, Instructions, Meter
from bench.counts.record import Record
from bench.counts.runs import REDIS, ROLES, Case, Counts, Run, possible_cases
from bench.programs import BUILD, program
from bench.systems import built
from eraft.cli.arguments import positive
from eraft.errors import ConfigError


def _names(known: Collection[str], text: str) -> list[str]:
    names = list(dict.fromkeys(text.split(",")))
    if unknown := [it for it in names if it not in known]:
        raise argparse.ArgumentTypeError(f"there is no {unknown[0]!r}, only {', '.join(known)}")
    return names


def _parse(arguments: Sequence[str] | None) -> argparse.Namespace:
    lines = ["loads:", *(f"  {name:14} {it.title}" for name, it in LOADS.items())]
    lines += ["", "roles:", *(f"  {name:14} {it.title}" for name, it in ROLES.items())]
    parser = argparse.ArgumentParser(
        "python -m bench.counts",
        description=__doc__,
        epilog="\n".join(lines),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("--loads", type=partial(_names, LOADS), help="with commas between them (default: all)")
    add("--roles", type=partial(_names, ROLES), help="with commas between them (default: all)")
    add("--top", type=positive, metavar="N", help="show N causes, modules and functions of each")
    add("--tree", type=Path, metavar="PATH", help="count this checkout, or show this saved file")
    add("--against", type=Path, metavar="PATH", help="compare with a checkout or a saved file")
    add("--save", type=Path, metavar="FILE", help="save the counts")
    add("--runs", type=positive, metavar="N", help="show the median and the spread of N runs")
    add("--ticks", type=positive, metavar="N", help="count each load for N ticks (default 1)")
    add = parser.add_mutually_exclusive_group().add_argument
    add("--calls", action="store_true", help="count calls of interpreted functions instead")
    add("--record", action="store_true", help=f"write {record.FILE.name}, of {record.RUNS} runs")
    add("--check", action="store_true", help="fail above the record, or above --against")
    args = parser.parse_args(arguments)
    if args.record and (args.loads or args.roles or args.tree or args.ticks or args.runs == 1):
        parser.error("--record takes several usual runs of all loads and roles in this checkout")
    if (args.calls or args.check) and REDIS in (args.roles or ()):
        parser.error("--calls and --check are only for eraft's roles")
    return args


def _check_paths(args: argparse.Namespace) -> None:
    """Refuse a wrong path before minutes of counting."""
    for flag, path in (("--tree", args.tree), ("--against", args.against)):
        if path and not path.exists():
            raise ConfigError(f"{flag} {path}: there is no such file or directory")
    if path := args.save:
        if not path.parent.is_dir():
            raise ConfigError(f"--save {path}: there is no directory {path.parent}")
        if path.is_dir() or not os.access(path if path.exists() else path.parent, os.W_OK):
            raise ConfigError(f"--save {path}: name a file that you can write")


def _choose_cases(args: argparse.Namespace) -> list[Case]:
    has_redis = shutil.which("redis-server") and not (args.calls or args.record or args.check)
    roles = args.roles or [it for it in ROLES if it != REDIS or has_redis]
    if cases := possible_cases(args.loads or LOADS, roles):
        return cases
    raise ConfigError("none of these loads runs in these roles; try --roles leader")


def _count(source: Path, cases: list[Case], meter: Meter, args: argparse.Namespace) -> list[Counts]:
    """Return the runs of a checkout, or the one in a file."""
    if source.is_file():
        counts = saved.read(source, meter.unit)
        if counts.keys().isdisjoint(cases):
            raise ConfigError(f"{source} has none of these loads and roles")
        return [{case: counts[case] for case in cases if case in counts}]
    program("valgrind")  # the preloaded library needs its header, with either meter
    run = Run(built(source), meter, args.ticks or 1, f"{source}: " if args.against else "")
    return [run.count(cases) for _ in range(args.runs or (record.RUNS if args.record else 1))]


def _show(runs: list[Counts], older: Counts, unit: str, top: int | None) -> None:
    def table(title: str, lines: list[str]) -> None:
        print(title, *lines, "", sep="\n", flush=True)

    counts = report.typical(runs)
    if top:
        for case, profile in counts.items():
            table(", ".join(case), [*report.largest(profile, older.get(case, {}), top)])
    if len(runs) > 1:
        cells = {case: f"{it:.2%}" for case, it in report.spreads(runs).items()}
        table(f"spread of {len(runs)} runs", report.grid(cells))
    if older:
        table(f"older: {unit} for an operation", report.totals(older, {}))
    table(f"{unit} for an operation", report.totals(counts, older))


def _run(args: argparse.Namespace) -> None:
    _check_paths(args)
    meter = Calls() if args.calls else Instructions()
    cases = _choose_cases(args)
    older, allowed = {}, {}
    if args.against:
        runs = _count(args.against, [it for it in cases if it.role != REDIS], meter, args)
        older, allowed = report.typical(runs), record.summarize(runs)
    elif args.check:
        recorded = Record.read(record.FILE)
        recorded.check_toolchain(record.toolchain())
        allowed = recorded.entries
    runs = _count(args.tree or BUILD.parent, cases, meter, args)
    _show(runs, older, meter.unit, args.top)
    if args.record:
        Record(record.toolchain(), record.summarize(runs)).write(record.FILE)
    if args.save:
        saved.write(args.save, meter.unit, report.typical(runs))
    if args.check:
        record.check(report.typical(runs), allowed)


def main(arguments: Sequence[str] | None = None) -> int:
    return status_of(lambda: _run(_parse(arguments)))


if __name__ == "__main__":
    sys.exit(main())
