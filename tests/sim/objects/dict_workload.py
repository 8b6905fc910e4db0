"""Calls of two Dicts: one whose few keys change all the time, and one whose keys are set once."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from eraft.errors import RequestError
from eraft.objects import Dict
from tests.linear.object_model import DictCall
from tests.sim.check_state import Violation
from tests.sim.objects.histories import ObjectHistory
from tests.sim.objects.program_faults import ProgramNemesis
from tests.sim.objects.programs import Program
from tests.sim.objects.workload import TIMEOUTS_S, Step, Workload
from tests.sim.portable_random import PortableRandom

KEYS: Final = range(len(DictCall.INITIAL))


class DictWorkload(Workload):
    """All values differ, so a result names the write that it has seen."""

    def __init__(self, nemesis: ProgramNemesis, rng: PortableRandom) -> None:
        super().__init__(nemesis, rng)
        self._dict = ObjectHistory(self.world, Dict, "dict", DictCall)
        self.histories = [self._dict]
        self._values = 0

    def steps(self) -> list[Step]:
        return [self._write, self._read]

    def waiting_steps(self) -> list[Step]:
        return [self._watch]

    async def _write(self, program: Program) -> None:
        self._values += 1
        key, value = self.rng.choice(KEYS), b"<%d>" % self._values
        method = self.rng.choice(("set", "compare_and_set", "compare_and_set", "pop"))
        if method == "compare_and_set":
            seen = await self._dict.result(program, "get", key)
            await self._dict.call(program, method, key, seen, value)
        elif method == "set":
            await self._dict.call(program, method, key, value)
        else:
            await self._dict.call(program, method, key)

    async def _read(self, program: Program) -> None:
        if self.rng.random() < 0.3:
            await self._dict.call(program, "size")
        else:
            await self._dict.call(program, "get", self.rng.choice(KEYS))

    async def _watch(self, program: Program) -> None:
        key = self.rng.choice(KEYS)
        seen = await self._dict.result(program, "get", key)
        timeout_s = self.rng.choice((*TIMEOUTS_S, None))
        await self._dict.call(program, "wait_for_change", key, seen, timeout_s=timeout_s)

    async def finish(self, program: Program) -> None:
        final = [(key, await self._dict.result(program, "get", key)) for key in KEYS]
        for call in self._dict.pending.values():
            if call.arguments not in final:
                raise Violation(f"wake-up: the dict has {final}, but {call} still waits")

    def check(self) -> None:
        """Name the value of each write: the search first tries without those that nobody saw."""
        for call in (*self._dict.unknown("set"), *self._dict.unknown("compare_and_set")):
            call.value = call.arguments[-1]


class SignalWorkload(Workload):
    """Programs wait for keys that are set only once, so no later change hides a lost wake-up."""

    def __init__(self, nemesis: ProgramNemesis, rng: PortableRandom) -> None:
        super().__init__(nemesis, rng)
        self._next = 0
        """The lowest key that is not known to be set."""
        self._awaited: dict[Program, int] = {}

    def steps(self) -> list[Step]:
        return [self._signal]

    def waiting_steps(self) -> list[Step]:
        return [self._wait]

    async def _signal(self, program: Program) -> None:
        await self.pause()
        key = self._next
        with suppress(RequestError):
            await Dict(program, "signals").setdefault.aio(key, True)
            self._next = max(self._next, key + 1)

    async def _wait(self, program: Program) -> None:
        key = self._awaited[program] = self._next
        try:
            with suppress(RequestError):
                await Dict(program, "signals").wait_for_change.aio(key, None)
        finally:
            del self._awaited[program]

    async def finish(self, program: Program) -> None:
        for waiter, key in self._awaited.items():
            if key < self._next:
                raise Violation(f"wake-up: signal {key} is set, but node {waiter.node_id} waits")
