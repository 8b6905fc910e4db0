"""Calls of a Counter. Each amount is another power of 4, so a value shows which adds it has."""

from __future__ import annotations

from eraft.objects import Counter
from tests.linear.object_model import WAITS, CounterCall
from tests.sim.check_state import Violation
from tests.sim.objects.histories import ObjectHistory
from tests.sim.objects.program_faults import ProgramNemesis
from tests.sim.objects.programs import Program
from tests.sim.objects.workload import TIMEOUTS_S, Step, Workload
from tests.sim.portable_random import PortableRandom


class CounterWorkload(Workload):
    """Each acknowledged add counts once, a refused one never, and any other at most once."""

    def __init__(self, nemesis: ProgramNemesis, rng: PortableRandom) -> None:
        super().__init__(nemesis, rng)
        self._counter = ObjectHistory(self.world, Counter, "counter", CounterCall)
        self.histories = [self._counter]
        self._adds = 0
        self._final = 0

    def steps(self) -> list[Step]:
        return [self._add, self._get]

    def waiting_steps(self) -> list[Step]:
        return [self._watch]

    async def _add(self, program: Program) -> None:
        self._adds += 1
        await self._counter.call(program, "add", 4 ** (self._adds - 1))

    async def _get(self, program: Program) -> None:
        await self._counter.call(program, "get")

    async def _watch(self, program: Program) -> None:
        seen = await self._counter.result(program, "get")
        timeout_s = self.rng.choice((*TIMEOUTS_S, None))
        call = await self._counter.call(program, "wait_for_change", seen, timeout_s=timeout_s)
        self.counts["timeouts"] += call.result == WAITS

    async def finish(self, program: Program) -> None:
        self._final = await self._counter.result(program, "get")
        for call in self._counter.pending.values():
            if call.arguments != (self._final,):
                raise Violation(f"wake-up: the counter has changed, but {call} still waits")

    def check(self) -> None:
        counter = self._counter
        for call in counter.known("add"):
            self._check_count(call, "acknowledged", 1)
        for call in counter.unknown("add"):
            if not self._check_count(call, "in doubt", 0, 1):
                counter.calls.remove(call)  # The search need not try it.
        for call in counter.refused:
            if call.name == "add":
                self._check_count(call, "refused", 0)

    def _check_count(self, call: CounterCall, kind: str, *allowed: int) -> int:
        """Return how often the final value has an add."""
        count: int = self._final // call.arguments[0] % 4
        if count not in allowed:
            raise Violation(f"exactly once: an add that is {kind} counts {count} times: {call}")
        return count
