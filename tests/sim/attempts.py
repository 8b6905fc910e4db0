"""Run many seeds in one process, fast."""

from __future__ import annotations

import gc
import logging

from tests.sim.moving import simulate_moves
from tests.sim.run import simulate


def prepare() -> None:
    """Turn off logging, and garbage collection within a seed."""
    logging.disable(logging.CRITICAL)
    gc.freeze()
    gc.disable()


def attempt(seed: int, moves: bool) -> str:
    """Run a seed, if wanted with moves. Return why it failed, or ""."""
    try:
        (simulate_moves if moves else simulate)(seed)
        return ""
    except Exception as error:
        return f"{type(error).__name__}: {error}"
    finally:
        gc.collect()


def attempt_some(seeds: list[int], moves: bool) -> list[tuple[int, str]]:
    """Run each seed. Return the seeds and why they failed."""
    return [(seed, attempt(seed, moves)) for seed in seeds]
