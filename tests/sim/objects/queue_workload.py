"""Calls of two Queues: consumers remove the items of one, and claim those of the other."""

from __future__ import annotations

from collections import Counter
from functools import partial
from itertools import pairwise
from typing import Final

from eraft.objects import Queue
from tests.linear.object_model import WAITS, ObjectCall, QueueCall
from tests.sim.check_state import Violation
from tests.sim.objects.histories import ObjectHistory
from tests.sim.objects.program_faults import ProgramNemesis
from tests.sim.objects.programs import Program
from tests.sim.objects.workload import TIMEOUTS_S, Step, Workload
from tests.sim.portable_random import PortableRandom

BACKLOG: Final = 4
"""Producers wait at so many items. The search would try all orders of a longer queue."""
ROUNDING_S: Final = 0.0005
CLAIMS: Final = -1
"""The connection by which the search keeps the claims in order. `ObjectHistory` uses others."""


class QueueWorkload(Workload):
    """No item is lost or invented, and none is delivered again before its lease has ended."""

    def __init__(self, nemesis: ProgramNemesis, rng: PortableRandom) -> None:
        super().__init__(nemesis, rng)
        self._plain = ObjectHistory(self.world, Queue, "plain", QueueCall)
        self._jobs = ObjectHistory(self.world, Queue, "jobs", QueueCall)
        self.histories = [self._plain, self._jobs]
        self._lease_s = rng.choice((0.25, 1.0))
        self._items = 0

    def steps(self) -> list[Step]:
        return [partial(self._put, queue) for queue in self.histories]

    def waiting_steps(self) -> list[Step]:
        return [self._get, self._work]

    async def _put(self, queue: ObjectHistory, program: Program) -> None:
        if await queue.result(program, "size") < BACKLOG:
            self._items += 1
            await queue.call(program, "put", self._items)
        await self.pause()

    async def _get(self, program: Program) -> None:
        await self._plain.call(program, "get", timeout_s=self.rng.choice((*TIMEOUTS_S, None)))

    async def _work(self, program: Program) -> None:
        timeout_s = self.rng.choice((*TIMEOUTS_S, None))
        claim = await self._jobs.call(program, "claim", self._lease_s, timeout_s=timeout_s)
        if not claim.known or claim.result == WAITS:
            return
        if not self.nemesis.over and self.rng.random() < 0.3:
            await self.pause()
        await self._jobs.call(program, "ack", claim.result[0])

    async def finish(self, program: Program) -> None:
        for queue in self.histories:
            size = await queue.result(program, "size")
            if size and queue.pending:
                raise Violation(f"wake-up: {queue.name} has items, but {queue.pending} still waits")
        while await self._plain.result(program, "size"):
            await self._plain.call(program, "get")
        while await self._jobs.result(program, "size"):
            receipt, _ = await self._jobs.result(program, "claim", self._lease_s)
            await self._jobs.call(program, "ack", receipt)

    def check(self) -> None:
        got = [call.result for call in self._plain.known("get")]
        self._check_items(self._plain, got, got, len(self._plain.unknown("get")))
        claims = [*self._jobs.known("claim")]
        item_of = dict(call.result for call in claims)
        acked = [item_of[call.arguments[0]] for call in self._jobs.known("ack") if call.result]
        maybe_acked = {item_of[call.arguments[0]] for call in self._jobs.unknown("ack")}
        self._check_items(self._jobs, [*item_of.values()], acked, len(maybe_acked - {*acked}))
        self._check_leases(claims)
        self._narrow_search(claims, {*item_of.values()})

    def _narrow_search(self, claims: list[ObjectCall], delivered: set[int]) -> None:
        """Receipts have the order of their claims. A job that nobody has got was never put."""
        for call in claims:
            (_, _, call.position), _ = call.result
            call.connection = CLAIMS
        for call in self._jobs.unknown("put"):
            if call.arguments[0] not in delivered:
                self._jobs.calls.remove(call)

    def _check_items(
        self, queue: ObjectHistory, delivered: list[int], removed: list[int], in_doubt: int
    ) -> None:
        """Check a queue that is empty now, and that `in_doubt` calls may have taken items from."""
        put = {call.arguments[0] for call in queue.known("put")}
        maybe_put = {call.arguments[0] for call in queue.unknown("put")}
        if invented := {*delivered} - put - maybe_put:
            raise Violation(f"exactly once: nobody has put {invented} into {queue.name}")
        if twice := [item for item, count in Counter(removed).items() if count > 1]:
            raise Violation(f"exactly once: {twice} are removed twice from {queue.name}")
        if len(lost := put - {*removed}) > in_doubt:
            raise Violation(f"exactly once: {queue.name} has lost some of {sorted(lost)}")

    def _check_leases(self, claims: list[ObjectCall]) -> None:
        """A receipt has the end of its lease, and so the time of its claim."""
        ends = sorted((item, ends_s) for (_, ends_s, _), item in (it.result for it in claims))
        for (item, first_s), (other, second_s) in pairwise(ends):
            if item == other:
                self.counts["redeliveries"] += 1
                if second_s - self._lease_s < first_s - ROUNDING_S:
                    raise Violation(f"lease: item {item} is claimed again before {first_s}")
