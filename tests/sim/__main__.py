"""Run seeds, print the trace of one, or run new seeds for a given time.

python -m tests.sim --seed 7 --trace      what happens in one seed
python -m tests.sim --seeds 1000          seeds 1 to 1000, on all cores
python -m tests.sim --minutes 60 --keep soak.txt

With --moves these are other seeds, in which buckets move between groups. With --types, alone or
together with that, clients use hashes, lists, sets, sorted sets and streams. With --standalone
each of these kinds runs in standalone mode. --sizes adds databases with sizes to that mode.
With --objects, which stands alone, programs use replicated objects in place of the store.
"""

from __future__ import annotations

import argparse
import json
import logging
import multiprocessing
import os
import sys
import time
import traceback
from collections.abc import Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ProcessPoolExecutor, wait
from itertools import islice

from tests.sim.attempts import Mode, attempt, attempt_some, prepare
from tests.sim.world import World

SEEDS_AT_A_TIME = 4
"""A worker process is given so many."""


class _TraceHandler(logging.Handler):
    """Adds the log lines of the nodes to the trace."""

    def __init__(self, world: World) -> None:
        super().__init__(logging.INFO)
        self.world = world

    def emit(self, record: logging.LogRecord) -> None:
        self.world.trace(f"    node {self.world.actor}: {record.getMessage()}")


def trace(seed: int, mode: Mode) -> int:
    """Print the trace of one seed. Return the exit status."""
    trace_lines: list[str] = []
    logging.disable(logging.NOTSET)
    logger = logging.getLogger("eraft")
    logger.setLevel(logging.INFO)
    logger.propagate = False
    failed = 0
    try:
        simulation = mode.simulation(seed, trace_lines)
        logger.addHandler(_TraceHandler(simulation.world))
        outcome = simulation.run()
        trace_lines.append(f"all is well: {outcome}")
    except Exception as error:
        failed = 1
        trace_lines.append("".join(traceback.format_exception(error, limit=-6)))
    print("\n".join(trace_lines))
    return failed


def run(seeds: Iterator[int], mode: Mode, jobs: int, until_s: float, keep: str) -> int:
    """Run seeds in `jobs` processes until `until_s`. Return how many failed."""
    started_s = time.monotonic()
    failed = count = 0
    spawn = multiprocessing.get_context("spawn")
    with ProcessPoolExecutor(jobs, spawn, prepare) as pool:
        for seed, why in _outcomes(pool, _while(seeds, until_s), mode, 2 * jobs):
            count += 1
            if why:
                failed += 1
                name = " ".join((str(seed), *mode.flags))
                print(f"seed {name} failed: {why}", flush=True)
                if keep:
                    with open(keep, "a") as file:
                        file.write(f"{name} {why.splitlines()[0]}\n")
    elapsed_s = time.monotonic() - started_s
    print(f"{count} seeds, {failed} failed, {count / elapsed_s:.1f} a second on {jobs} cores")
    return failed


def _outcomes(
    pool: ProcessPoolExecutor, seeds: Iterator[int], mode: Mode, at_once: int
) -> Iterator[tuple[int, str]]:
    """Yield each seed and why it failed, if it did. BrokenProcessPool if a worker process dies."""
    under_way: set[Future[list[tuple[int, str]]]] = set()
    while True:
        while len(under_way) < at_once and (some := list(islice(seeds, SEEDS_AT_A_TIME))):
            under_way.add(pool.submit(attempt_some, some, mode))
        if not under_way:
            return
        done, under_way = wait(under_way, return_when=FIRST_COMPLETED)
        for future in done:
            yield from future.result()


def hunt(seeds: Iterator[int], mode: Mode) -> int:
    """Run seeds one after the other until one fails, and print that one as JSON."""
    for seed in seeds:
        why = attempt(seed, mode)
        if why:
            print(json.dumps({"seed": seed, "why": why}))
            return 1
    print("null")
    return 0


def _while(seeds: Iterator[int], until_s: float) -> Iterator[int]:
    for seed in seeds:
        if until_s and time.monotonic() > until_s:
            return
        yield seed


def main() -> int:
    """Parse the command line; the text of this module explains it."""
    parser = argparse.ArgumentParser(prog="python -m tests.sim")
    parser.add_argument("--seed", type=int, default=1, help="the first seed, or the one to trace")
    parser.add_argument("--seeds", type=int, default=1, help="the number of seeds")
    parser.add_argument("--trace", action="store_true", help="print the trace of one seed")
    parser.add_argument("--moves", action="store_true", help="seeds in which buckets move")
    parser.add_argument("--types", action="store_true", help="seeds with collections")
    parser.add_argument("--standalone", action="store_true", help="seeds in standalone mode")
    parser.add_argument("--sizes", action="store_true", help="standalone seeds with sizes")
    parser.add_argument("--objects", action="store_true", help="seeds with replicated objects")
    parser.add_argument("--hunt", action="store_true", help="end with the first seed that fails")
    parser.add_argument("--minutes", type=float, default=0, help="run new seeds for so long")
    parser.add_argument("--keep", default="", help="append failing seeds to this file")
    parser.add_argument("--jobs", type=int, default=os.cpu_count() or 1)
    args = parser.parse_args()
    mode = Mode(args.moves, args.types, args.standalone or args.sizes, args.sizes, args.objects)
    if mode.objects and mode != Mode(objects=True):
        parser.error("--objects cannot be combined with another kind of seeds")
    if args.trace:
        return trace(args.seed, mode)
    seeds = iter(range(args.seed, 1 << 62 if args.minutes else args.seed + args.seeds))
    if args.hunt:
        prepare()
        return hunt(seeds, mode)
    until_s = time.monotonic() + args.minutes * 60 if args.minutes else 0.0
    return min(run(seeds, mode, args.jobs, until_s, args.keep), 1)


if __name__ == "__main__":
    sys.exit(main())
