"""Run many seeds in one process, fast."""

from __future__ import annotations

import gc
import logging
from typing import NamedTuple

from tests.sim import standalone
from tests.sim.moving import MovingSimulation
from tests.sim.objects.simulation import ObjectSimulation
from tests.sim.run import MIN_STRIKES, Simulation
from tests.sim.with_types import MovingTypesSimulation, TypesSimulation


class Mode(NamedTuple):
    """A kind of seeds."""

    moves: bool = False
    types: bool = False
    standalone: bool = False
    sizes: bool = False
    """Only in standalone mode."""
    objects: bool = False
    """Only without the others."""

    @property
    def flags(self) -> list[str]:
        """Those that choose it on the command line."""
        return [f"--{name}" for name, chosen in self._asdict().items() if chosen]

    def simulation(
        self, seed: int, trace_lines: list[str] | None = None
    ) -> Simulation | ObjectSimulation:
        """Return the simulation of a seed."""
        if self.sizes:
            return _SIMULATIONS[self._replace(sizes=False)](seed, trace_lines, has_sizes=True)
        return _SIMULATIONS[self](seed, trace_lines=trace_lines)


_SIMULATIONS = {
    Mode(): Simulation,
    Mode(moves=True): MovingSimulation,
    Mode(types=True): TypesSimulation,
    Mode(moves=True, types=True): MovingTypesSimulation,
    Mode(standalone=True): standalone.StandaloneSimulation,
    Mode(moves=True, standalone=True): standalone.MovingStandaloneSimulation,
    Mode(types=True, standalone=True): standalone.TypesStandaloneSimulation,
    Mode(moves=True, types=True, standalone=True): standalone.MovingTypesStandaloneSimulation,
    Mode(objects=True): ObjectSimulation,
}


def prepare() -> None:
    """Turn off logging, and garbage collection within a seed."""
    logging.disable(logging.CRITICAL)
    gc.freeze()
    gc.disable()


def attempt(seed: int, mode: Mode) -> str:
    """Run a seed. Return why it failed, or ""."""
    try:
        simulation = mode.simulation(seed)
        outcome = simulation.run()
        assert outcome.strikes >= MIN_STRIKES, "too few faults to show anything"
        assert outcome.operations >= simulation.profile.operations, "too few operations"
        return ""
    except Exception as error:
        return f"{type(error).__name__}: {error}"
    finally:
        gc.collect()


def attempt_some(seeds: list[int], mode: Mode) -> list[tuple[int, str]]:
    """Run each seed. Return the seeds and why they failed."""
    return [(seed, attempt(seed, mode)) for seed in seeds]
