"""Holders of a Lock, each of which reads a list from a Dict, and writes it back with its token."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from eraft.errors import NotApplied, RequestError
from eraft.objects import Dict, Lock, LockLost
from tests.sim.check_state import Violation
from tests.sim.objects.program_faults import ProgramNemesis
from tests.sim.objects.programs import Program
from tests.sim.objects.workload import Step, Workload
from tests.sim.portable_random import PortableRandom

WORK_US: Final = (0, 200_000)


class LockWorkload(Workload):
    """Tokens grow, and no update is lost, even if a holder pauses beyond its lease."""

    def __init__(self, nemesis: ProgramNemesis, rng: PortableRandom) -> None:
        super().__init__(nemesis, rng)
        self._lease_s = rng.choice((0.5, 1.0, 2.0))
        self._granted: set[int] = set()
        self._written: set[int] = set()
        self._refused: set[int] = set()
        self._final: list[int] = []

    def steps(self) -> list[Step]:
        return [self._hold]

    async def _hold(self, program: Program) -> None:
        highest = max(self._granted, default=0)
        hold = Lock(program, "lock").hold(self._lease_s, self.rng.choice((0.2, None, None)))
        with suppress(RequestError, TimeoutError):
            async with hold as token:
                self.world.trace(f"node {program.node_id} holds the lock with token {token}")
                if token <= highest or token in self._granted:
                    raise Violation(f"tokens: {token} is granted twice, or after {highest}")
                self._granted.add(token)
                await self._append(program, token)

    async def _append(self, program: Program, token: int) -> None:
        ledger = Dict[str, list[int]](program, "ledger")
        try:
            tokens = await ledger.get.aio("tokens", [])
            self.nemesis.strike_holder(program.node_id)
            await asyncio.sleep(self.rng.within(WORK_US) / 1e6)
            await ledger.set.aio("tokens", [*tokens, token])
        except (LockLost, NotApplied) as error:
            self.world.trace(f"node {program.node_id} does not write token {token}: {error}")
            self.counts["lost locks"] += isinstance(error, LockLost)
            self._refused.add(token)
        else:
            self.world.trace(f"node {program.node_id} has written token {token}")
            self.counts["updates"] += 1
            self._written.add(token)

    async def finish(self, program: Program) -> None:
        self._final = await Dict(program, "ledger").get.aio("tokens", [])

    def check(self) -> None:
        final = self._final
        if lost := self._written - {*final}:
            raise Violation(f"lost update: the tokens {sorted(lost)} are not in {final}")
        if refused := self._refused & {*final}:
            raise Violation(f"exactly once: the refused tokens {sorted(refused)} are in {final}")
        if final != sorted({*final}):
            raise Violation(f"tokens: the holders have written in the order {final}")
