"""Calls that return `self.now`, compared with each other and with the true time."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from eraft.errors import RequestError
from tests.sim.check_state import Violation
from tests.sim.objects.program_faults import ProgramNemesis
from tests.sim.objects.programs import Clock, Program
from tests.sim.objects.workload import Step, Workload
from tests.sim.portable_random import PortableRandom
from tests.sim.timeline import START_US
from tests.sim.world import START_MS, TICK_US

NEAR_S: Final = 3.0
"""The error of the group's time that late messages about the clocks can explain."""


class ClockWorkload(Workload):
    """The time never goes back, and is near the true time."""

    def __init__(self, nemesis: ProgramNemesis, rng: PortableRandom) -> None:
        super().__init__(nemesis, rng)
        self._latest_s = 0.0
        self._unset_us = 0
        """The last moment at which a replica did not know how long its group had been down."""
        self._watch_replicas()

    def _watch_replicas(self) -> None:
        if not all(it.group_time.is_set for it in self.world.replicas.values()):
            self._unset_us = self.world.now_us + TICK_US
        self.world.later(TICK_US, 0, self._watch_replicas)

    def steps(self) -> list[Step]:
        return [self._ask]

    async def _ask(self, program: Program) -> None:
        clock = Clock(program, "clock")
        earlier_s, called_us = self._latest_s, self.world.now_us
        with suppress(RequestError):
            now_s = await self.rng.choice((clock.in_write, clock.in_read)).aio()
            if now_s < earlier_s:
                raise Violation(f"time: it goes back from {earlier_s} to {now_s}")
            self._latest_s = max(self._latest_s, now_s)
            self._check_near(now_s, called_us)

    async def finish(self, program: Program) -> None:
        await self._ask(program)

    def _check_near(self, now_s: float, called_us: int) -> None:
        """The wall clocks steer the group's clock more slowly than a monotonic one may drift."""
        world = self.world
        near_s = NEAR_S + world.conditions.drift * (world.now_us - START_US) / 1e6
        ahead_s = now_s - _true_s(world.now_us)
        if ahead_s > near_s:
            raise Violation(f"time: it is {ahead_s:.3f} s ahead")
        behind_s = _true_s(called_us) - now_s
        if behind_s > near_s and called_us > self._unset_us:
            raise Violation(f"time: it is {behind_s:.3f} s behind")


def _true_s(now_us: int) -> float:
    return START_MS / 1000 + now_us / 1e6
