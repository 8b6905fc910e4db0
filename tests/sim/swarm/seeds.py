"""One seed: a draw of the limits, and the worlds that run under them.

The simulator is imported only once the limits are small, so within functions.
"""

from __future__ import annotations

import gc
import logging
import multiprocessing
import os
import resource
import traceback
from collections import Counter
from concurrent.futures.process import BrokenProcessPool, ProcessPoolExecutor
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from tests.sim.portable_random import PortableRandom
from tests.sim.swarm import small_limits

if TYPE_CHECKING:
    from tests.sim.swarm.plans import Plan

WORLDS = 60
PURE_CHANCE = 0.1
OUTDATED_CHANCE = 0.3
ZERO_ESTIMATES_CHANCE = 0.3
CPU_LIMIT_S = 600
"""Ends a seed that hangs."""


@dataclass
class Result:
    """What the worlds of a seed have done."""

    failures: dict[int, str] = field(default_factory=dict)
    """By world: why it failed."""
    counts: Counter[str] = field(default_factory=Counter)
    digests: dict[int, int] = field(default_factory=dict)
    """By world that passed: a checksum of all its traffic."""


def run_seed(seed: int, worlds: range = range(WORLDS)) -> Result:
    """Run the worlds of a seed in a new process, also those behind one that fails."""
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        try:
            return pool.submit(_run_worlds, seed, worlds).result()
        except BrokenProcessPool:
            return Result({worlds[0]: "Crash: the process has died in this world or a later one"})


def _run_worlds(seed: int, worlds: range) -> Result:
    _, plans = _prepare(seed)
    from tests.sim.swarm.oracles import outcome_of
    from tests.sim.swarm.worlds import run_world

    result = Result(counts=Counter(worlds=len(worlds)))
    for number in worlds:
        try:
            cluster = run_world(plans[number])
        except Exception as error:
            result.failures[number] = f"{type(error).__name__}: {error}"
        else:
            result.counts.update(outcome_of(it).value for it in cluster.requests)
            result.digests[number] = cluster.world.digest
        gc.collect()
    return result


def explain(seed: int, number: int) -> bool:
    """Print the plan of a world, and the minimal one if it fails. Return whether it passes."""
    description, plans = _prepare(seed)
    from tests.sim.swarm.worlds import minimized, run_world

    gc.enable()
    print(f"{description}\n{plans[number]}", flush=True)
    try:
        run_world(plans[number])
    except Exception:
        print(traceback.format_exc(limit=-6), flush=True)
        print(f"This is enough to break that rule:\n{minimized(plans[number])}")
        return False
    print("all is well")
    return True


def _prepare(seed: int) -> tuple[str, list[Plan]]:
    """Set this process up for a seed. Return a description of that, and the plans."""
    resource.setrlimit(resource.RLIMIT_CPU, (CPU_LIMIT_S, CPU_LIMIT_S))
    logging.disable(logging.CRITICAL)
    gc.disable()
    rng = PortableRandom(seed)
    if rng.random() < PURE_CHANCE:
        os.environ.setdefault("ERAFT_IMPL", "python")
    is_outdated = rng.random() < OUTDATED_CHANCE
    seeds = [rng.getrandbits(48) for _ in range(WORLDS)]
    description = small_limits.install(rng)
    from eraft import IMPL
    from tests.sim.swarm.plans import draw_plan

    if rng.random() < ZERO_ESTIMATES_CHANCE:
        from tests.sim import zero_estimates

        zero_estimates.force(setattr)
        description += ", zero estimates"
    gc.freeze()
    return f"{IMPL}, {description}", [draw_plan(PortableRandom(it), is_outdated) for it in seeds]
