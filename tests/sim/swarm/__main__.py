"""Swarm testing: crowds of like commands against small limits.

python -m tests.sim.swarm --seeds 100             seeds 1 to 100, on all cores
python -m tests.sim.swarm --minutes 60 --jobs 1   seeds from 1 on, in one process at a time
python -m tests.sim.swarm --seed 7 --world 12     the plan of a world, minimized if it fails
"""

from __future__ import annotations

import argparse
import json
import os
import sys
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from itertools import count, islice, takewhile

from tests.sim.swarm.seeds import Result, explain, run_seed


def results(seeds: Iterator[int], jobs: int) -> Iterator[tuple[int, Result]]:
    """Yield each seed with its result, as soon as it is done."""
    under_way: dict[Future[Result], int] = {}
    with ThreadPoolExecutor(jobs) as pool:
        while True:
            for seed in islice(seeds, jobs - len(under_way)):
                under_way[pool.submit(run_seed, seed)] = seed
            if not under_way:
                return
            for future in wait(under_way, return_when=FIRST_COMPLETED).done:
                yield under_way.pop(future), future.result()


def run(seeds: Iterator[int], jobs: int) -> bool:
    """Print each failure, and a summary. Return whether all worlds have passed."""
    counts = Counter[str]()
    for seed, result in results(seeds, jobs):
        counts.update(result.counts, seeds=1, failed=len(result.failures))
        for world, why in result.failures.items():
            print(f"swarm --seed {seed} --world {world} failed: {why}", flush=True)
    summary = "{seeds} seeds, {worlds} worlds, {failed} failed; requests: {executed} executed,"
    print(f"{summary} {{refused}} refused, {{unknown}} unknown".format_map(counts))
    return not counts["failed"]


def hunt(seeds: Iterator[int]) -> bool:
    """Run seeds until one fails, and print that one as JSON. Return whether all have passed."""
    for seed in seeds:
        for why in run_seed(seed).failures.values():
            print(json.dumps({"seed": seed, "why": why}))
            return False
    print("null")
    return True


def main() -> bool:
    """Parse the command line; the text of this module explains it."""
    parser = argparse.ArgumentParser(prog="python -m tests.sim.swarm")
    parser.add_argument("--seed", type=int, default=1, help="the first seed")
    extent = parser.add_mutually_exclusive_group()
    extent.add_argument("--seeds", type=int, default=1, help="the number of seeds")
    extent.add_argument("--minutes", type=float, help="run new seeds for so long")
    extent.add_argument("--world", type=int, help="explain this world of the seed")
    parser.add_argument("--hunt", action="store_true", help="end with the first seed that fails")
    parser.add_argument("--jobs", type=int, default=os.cpu_count() or 1, help="processes at a time")
    args = parser.parse_args()
    if args.world is not None:
        return explain(args.seed, args.world)
    seeds = islice(count(args.seed), args.seeds)
    if args.minutes:
        until_s = time.monotonic() + 60 * args.minutes
        seeds = takewhile(lambda _: time.monotonic() < until_s, count(args.seed))
    return hunt(seeds) if args.hunt else run(seeds, args.jobs)


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
