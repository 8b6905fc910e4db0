"""The base class of what the programs do with one kind of object, and of its checks."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Final

from tests.sim.objects.histories import ObjectHistory
from tests.sim.objects.program_faults import ProgramNemesis
from tests.sim.objects.programs import Program
from tests.sim.portable_random import PortableRandom

Step = Callable[[Program], Awaitable[None]]
TIMEOUTS_S: Final = (0, 0.2, 2)


class Workload:
    """Each program repeats each of the steps in a task of its own, until the faults are over."""

    def __init__(self, nemesis: ProgramNemesis, rng: PortableRandom) -> None:
        self.nemesis = nemesis
        self.world = nemesis.world
        self.rng = rng
        self.histories: list[ObjectHistory] = []
        self.counts = Counter[str]()
        """How often something has happened that a batch of seeds has to show."""
        self.busy = 0
        """The number of tasks that repeat one of `steps`."""
        self._pause_us = rng.choice((100_000, 400_000, 1_000_000))

    def steps(self) -> list[Step]:
        """Return the steps that end by themselves."""
        raise NotImplementedError

    def waiting_steps(self) -> list[Step]:
        """Return the steps that may wait for ever."""
        return []

    async def finish(self, program: Program) -> None:
        """Read the final state, and check that no call waits in vain. No step writes any more."""

    def check(self) -> None:
        """Check the records of the run, after all programs have ended."""

    def start(self, program: Program) -> None:
        """Called with each program that starts."""
        for step in self.steps():
            self.busy += 1
            program.loop.create_task(self._repeat(step, program)).add_done_callback(self._on_done)
        for step in self.waiting_steps():
            program.loop.create_task(self._repeat(step, program))

    def _on_done(self, _: object) -> None:
        self.busy -= 1

    async def _repeat(self, step: Step, program: Program) -> None:
        while not self.nemesis.over:
            await step(program)
            await self.pause()

    async def pause(self) -> None:
        """Sleep for a random time."""
        await asyncio.sleep(self.rng.within((0, self._pause_us)) / 1e6)
