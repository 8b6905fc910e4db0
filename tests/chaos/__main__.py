"""`python -m tests.chaos`: real faults on real processes, and measurements."""

from __future__ import annotations

import argparse
import itertools
import os
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import NoReturn

from eraft import databases, limits
from tests import guard
from tests.allowed_skips import report_skip
from tests.chaos import catch_up, costly, draining, faults, measurements, moving
from tests.chaos.disks import Disk, MemoryDisk
from tests.chaos.jobs import command as jobs
from tests.chaos.operating import run as operating
from tests.chaos.run import Report, run

Run = Callable[[Path, int, float, list[faults.Fault]], Report]

TOOLS = ("ip", "nft", "nsenter", "mkfs.ext4", "mount", "umount", "strace")

KNOWN = {fault.__name__: fault for fault in faults.ALL}
LONG_S = 600.0
GAPS = 20
RESTART_MIB = 1024
SNAPSHOT_MIB = 1024
DISK_MIB, DISK_ROUNDS = 256, 8
COSTLY_S = 10.0


def new_seed() -> int:
    return time.time_ns() // 1_000_000 % 1_000_000


def main() -> int:
    args = parse()
    absent = [tool for tool in TOOLS if not shutil.which(tool)]
    missing = "root" if os.geteuid() else next(iter(absent), "")
    if missing and args.function is not show_costly:
        report_skip("real faults", f"they need {missing}")
        return 0
    guard.start()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, interrupted)
    directory = Path(tempfile.mkdtemp(prefix="chaos-", dir=args.dir))
    status = 1
    try:
        status = args.function(args, directory)
    finally:
        if status:
            print(f"the nodes' logs and disks are in {directory}")
        else:
            shutil.rmtree(directory)
    return status


def interrupted(number: int, _: object) -> NoReturn:
    """End the run. Further signals are ignored, so that they do not interrupt the clean-up."""
    for handled in (signal.SIGINT, signal.SIGTERM):
        signal.signal(handled, signal.SIG_IGN)
    raise SystemExit(128 + number)


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.chaos", description=__doc__)
    parser.add_argument("--dir", help="directory for disks and logs (default: a temporary one)")
    parts = parser.add_subparsers(required=True)
    for name, function, text in (
        ("run", run, "faults under load, and a check of the histories"),
        ("standalone", partial(run, mode=databases.STANDALONE), "the same in standalone mode"),
        ("moves", moving.run, "`run` while buckets move, also with stock clients"),
    ):
        runs = parts.add_parser(name, help=text)
        runs.add_argument("--seconds", type=float, default=60.0, help="least duration (default 60)")
        runs.add_argument("--seed", type=int, default=new_seed(), help="default: from the clock")
        runs.add_argument(
            "--fault", dest="faults", action="append", default=[], choices=list(KNOWN)
        )
        runs.set_defaults(function=run_faults, run=function)
    gaps = parts.add_parser("gaps", help="gaps in writes when a leader is lost")
    gaps.add_argument(
        "--count", type=int, default=GAPS, help=f"faults of each kind (default {GAPS})"
    )
    gaps.add_argument("--fault", choices=list(measurements.GAP_FAULTS), help="one kind only")
    gaps.set_defaults(function=show_gaps)
    restart = parts.add_parser("restart", help="time to serve after all nodes were killed")
    restart.add_argument("--mib", type=int, default=RESTART_MIB, help="data, in values of 1 KiB")
    restart.set_defaults(function=show_restart)
    snapshot = parts.add_parser("snapshot", help="a follower catches up while its group is loaded")
    snapshot.add_argument("--mib", type=int, default=SNAPSHOT_MIB, help="data, in values of 1 KiB")
    snapshot.set_defaults(function=show_snapshot)
    disk = parts.add_parser("disk", help="disk space of a node while keys are overwritten")
    disk.add_argument("--mib", type=int, default=DISK_MIB, help="data, in values of 1 KiB")
    disk.add_argument("--rounds", type=int, default=DISK_ROUNDS, help="how often it is overwritten")
    disk.set_defaults(function=show_disk_use)
    drain = parts.add_parser("drain", help="workers empty the disks that producers have filled")
    modes, tools = list(draining.TOOLS), draining.TOOLS["standalone"]
    drain.add_argument("--mode", nargs="+", choices=modes, default=modes)
    drain.add_argument("--tool", nargs="+", choices=tools, default=tools)
    drain.add_argument("--mib", nargs="+", type=int, default=draining.DISKS_MIB, help="of a disk")
    drain.add_argument("--job-bytes", nargs="+", type=int, default=draining.JOBS_BYTES)
    drain.add_argument("--tmpfs", action="store_true", help="disks in memory, which are faster")
    drain.set_defaults(function=show_drain)
    jobs.add_arguments(parts.add_parser("jobs", help=jobs.HELP), new_seed())
    operating.add_arguments(parts.add_parser("operator", help=operating.HELP), new_seed())
    costly_parser = parts.add_parser(
        "costly", help="how long ordinary clients wait during costly requests"
    )
    costly_parser.add_argument(
        "--seconds", type=float, default=COSTLY_S, help="duration of each load"
    )
    costly_parser.add_argument("--only", choices=list(costly.LOADS), help="one load only")
    costly_parser.set_defaults(function=show_costly)
    everything = parts.add_parser("all", help="two runs of 10 minutes, then all measurements")
    everything.set_defaults(function=show_all)
    return parser.parse_args()


def run_faults(args: argparse.Namespace, directory: Path) -> int:
    wanted = [KNOWN[name] for name in args.faults]
    return run_once(args.run, directory, args.seed, args.seconds, wanted)


def run_once(
    run: Run, directory: Path, seed: int, length_s: float, wanted: list[faults.Fault]
) -> int:
    print(f"seed {seed}", flush=True)
    report = run(directory, seed, length_s, wanted)
    print(report, *report.violations, sep="\n", flush=True)
    return 0 if report.passed else 1


def show_all(_: argparse.Namespace, directory: Path) -> int:
    """Run each part in a directory of its own, which is removed if the part passes."""
    parts: list[Callable[[Path], int | None]] = [
        lambda place: run_once(run, place, new_seed(), LONG_S, []),
        lambda place: run_once(moving.run, place, new_seed(), LONG_S, []),
        lambda place: measurements.show_gaps(place, list(measurements.GAP_FAULTS), GAPS),
        lambda place: measurements.show_restart(place, RESTART_MIB * limits.MIB),
        lambda place: catch_up.show_snapshot(place, SNAPSHOT_MIB * limits.MIB),
        lambda place: measurements.show_disk_use(place, DISK_MIB * limits.MIB, DISK_ROUNDS),
        lambda place: (
            not draining.show_drain(place, draining.Scenario("standalone", "bullmq", 1024, 4096))
        ),
        lambda place: not costly.show_costly(place, costly.LOADS, COSTLY_S),
    ]
    for number, part in enumerate(parts):
        place = directory / str(number)
        place.mkdir()
        if part(place):
            return 1
        shutil.rmtree(place)
    return 0


def show_gaps(args: argparse.Namespace, directory: Path) -> int:
    names = [args.fault] if args.fault else list(measurements.GAP_FAULTS)
    measurements.show_gaps(directory, names, args.count)
    return 0


def show_restart(args: argparse.Namespace, directory: Path) -> int:
    measurements.show_restart(directory, args.mib * limits.MIB)
    return 0


def show_snapshot(args: argparse.Namespace, directory: Path) -> int:
    catch_up.show_snapshot(directory, args.mib * limits.MIB)
    return 0


def show_disk_use(args: argparse.Namespace, directory: Path) -> int:
    measurements.show_disk_use(directory, args.mib * limits.MIB, args.rounds)
    return 0


def show_drain(args: argparse.Namespace, directory: Path) -> int:
    kind = MemoryDisk if args.tmpfs else Disk
    for values in itertools.product(args.mode, args.tool, args.mib, args.job_bytes):
        scenario = draining.Scenario(*values)
        if scenario.tool not in draining.TOOLS[scenario.mode]:
            print(f"{scenario}: not run, as the tool has no client for this mode")
            continue
        place = directory / "-".join(map(str, scenario))
        place.mkdir()
        if not draining.show_drain(place, scenario, kind):
            return 1
        shutil.rmtree(place)
    return 0


def show_costly(args: argparse.Namespace, directory: Path) -> int:
    names = [args.only] if args.only else list(costly.LOADS)
    return 0 if costly.show_costly(directory, names, args.seconds) else 1


if __name__ == "__main__":
    sys.exit(main())
