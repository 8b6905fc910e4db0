"""`python -m tests.chaos jobs`: a table of what happens to the jobs of stock libraries."""

from __future__ import annotations

import argparse
import itertools
import shutil
from pathlib import Path

from tests.chaos.jobs.libraries import LIBRARIES
from tests.chaos.jobs.report import HEAD, Scenario
from tests.chaos.jobs.run import LENGTHS_S, ROUTES, draw, run
from tests.chaos.jobs.servers import OUTAGES

HELP = "stock job libraries under faults: which jobs are lost, or run twice"


def add_arguments(parser: argparse.ArgumentParser, seed: int) -> None:
    outages = [it.__name__ for it in OUTAGES]
    guided = [name for name, it in LIBRARIES.items() if it.guide == name]
    add = parser.add_argument
    add("--library", nargs="+", choices=list(LIBRARIES), default=guided)
    add("--route", nargs="+", choices=ROUTES, default=ROUTES[:2], help="`redis` is a real Redis")
    add("--patience", nargs="+", type=int, default=[None], help="default: as the guide says")
    add("--jobs", type=int, default=10_000, help="of each run (default %(default)s)")
    add("--count", type=int, default=20, help="faults of each run (default %(default)s)")
    add("--fault", nargs="+", choices=outages, default=outages)
    add("--seconds", nargs=2, type=float, default=LENGTHS_S, metavar=("MIN", "MAX"))
    add("--seed", type=int, default=seed, help="default: from the clock")
    parser.set_defaults(function=show)


def show(args: argparse.Namespace, directory: Path) -> int:
    """Run each scenario with the same faults, and keep the directories of those that fail."""
    print(f"seed {args.seed}", flush=True)
    plan, reports = draw(args.seed, args.count, args.fault, args.seconds), []
    for values in itertools.product(args.library, args.route, args.patience):
        place = directory / "-".join(map(str, values))
        place.mkdir()
        print(f"\n{place.name}", flush=True)
        reports.append(report := run(place, Scenario(*values), plan, args.jobs, args.seed))
        print(*report.details(), report.row(), sep="\n", flush=True)
        if report.passed:
            shutil.rmtree(place)
    print("", HEAD, *(it.row() for it in reports), sep="\n")
    return 0 if all(it.passed for it in reports) else 1
