"""`python -m tests.chaos jobs`: a table of what happens to the jobs of stock libraries."""

from __future__ import annotations

import argparse
import multiprocessing
import shutil
import time
import traceback
from functools import partial
from pathlib import Path

from tests.chaos.jobs.libraries import GUIDED, LIBRARIES
from tests.chaos.jobs.report import HEAD, Scenario
from tests.chaos.jobs.run import LENGTHS_S, ROUTES, draw, run, with_upgrade
from tests.chaos.jobs.servers import OUTAGES

HELP = "stock job libraries under faults: which jobs are lost, or run twice"


def add_arguments(parser: argparse.ArgumentParser, seed: int) -> None:
    outages = [it.__name__ for it in OUTAGES]
    add = parser.add_argument
    add("--library", nargs="+", choices=list(LIBRARIES), default=list(GUIDED))
    add("--route", nargs="+", choices=ROUTES, help="default: the first one of each guide")
    add("--no-patience", action="store_true", help="and short timeouts, unlike the guides")
    add("--parallel", type=int, default=1, help="runs side by side (default %(default)s)")
    add("--jobs", type=int, default=5000, help="of each run (default %(default)s)")
    add("--count", type=int, default=20, help="faults of each run (default %(default)s)")
    add("--fault", nargs="+", choices=outages, default=outages)
    add("--seconds", nargs=2, type=float, default=LENGTHS_S, metavar=("MIN", "MAX"))
    add(
        "--upgrade-from",
        type=lambda it: Path(it).absolute(),
        metavar="TREE",
        help="a built checkout of an earlier eraft, from which the nodes are upgraded in the run",
    )
    add("--seed", type=int, default=seed, help="default: from the clock")
    parser.set_defaults(function=show)


def show(args: argparse.Namespace, directory: Path) -> int:
    """Run each scenario with the same faults, and keep the directories of those that fail."""
    print(f"seed {args.seed}", flush=True)
    scenarios = [
        Scenario(name, route, not args.no_patience, old_tree=args.upgrade_from)
        for name in args.library
        for route in args.route or LIBRARIES[name].routes[:1]
        if route in (*LIBRARIES[name].routes, "redis")
    ]
    with multiprocessing.get_context("fork").Pool(args.parallel) as pool:
        results = pool.map(partial(_show_one, args, directory), scenarios, chunksize=1)
    print("", HEAD, *(row for row, _ in results), sep="\n")
    return 0 if results and all(passed for _, passed in results) else 1


def _show_one(args: argparse.Namespace, directory: Path, scenario: Scenario) -> tuple[str, bool]:
    """Return the row of a run, and whether it has passed."""
    place, began_s = directory / f"{scenario.library}-{scenario.route}", time.monotonic()
    place.mkdir()
    plan = draw(args.seed, args.count, args.fault, args.seconds)
    if scenario.old_tree and scenario.route != "redis":
        plan = with_upgrade(plan)
    try:
        report = run(place, scenario, plan, args.jobs, args.seed)
    except Exception as error:  # the other runs go on, and the table names this one
        traceback.print_exc()
        return f"| {scenario.library} | {scenario.route} | no result: {error!r} |", False
    title = f"\n{place.name}, after {time.monotonic() - began_s:.0f} s"
    print("\n".join([title, *report.details(), report.row()]), flush=True)
    if report.passed:
        shutil.rmtree(place)
    return report.row(), report.passed
