"""The history of the calls of one replicated object, and the check that it is linearizable."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import Any, Final

from eraft.errors import NotApplied, OutcomeUnknown
from eraft.objects import Replicated
from tests.linear.checker import Undecided, explain
from tests.linear.object_model import WAITS, ObjectCall
from tests.sim.check_state import Violation
from tests.sim.objects.programs import Program
from tests.sim.world import World

STATES_LIMIT: Final = 400_000
CANCEL_CHANCE: Final = 0.01
CANCEL_WITHIN_US: Final = (0, 50_000)


class ObjectHistory:
    """Makes and records the calls of one object. Those without an effect leave the history."""

    def __init__(
        self, world: World, cls: type[Replicated], name: str, model: type[ObjectCall]
    ) -> None:
        self.name = name
        self.calls: list[ObjectCall] = []
        self.refused: list[ObjectCall] = []
        """The calls that have ended with NotApplied."""
        self.pending: dict[int, ObjectCall] = {}
        """The calls that have not ended yet, by their `id`."""
        self.cancels = True
        """Whether a caller now and then stops waiting for its call."""
        self._world = world
        self._cls = cls
        self._model = model

    async def call(self, program: Program, method: str, *args: Any, **options: Any) -> ObjectCall:
        """Call a method and return the record, which is not `known` if the call has failed."""
        world = self._world
        call = self._model(method, b"", world.now_us, arguments=args)
        self.pending[id(call)] = call
        bound = getattr(self._cls(program, self.name), method)
        ending = "is cancelled"
        try:
            call.result = await self._unless_cancelled(_result_of(bound.aio(*args, **options)))
            call.returned = world.now_us
            ending = "returns"
        except NotApplied as error:
            self.refused.append(call)
            ending = f"is refused ({error})"
        except OutcomeUnknown as error:
            ending = f"is in doubt ({error})"
        finally:
            del self.pending[id(call)]
            if not (self.refused and self.refused[-1] is call):
                self.calls.append(call)
            if world.trace_lines is not None:
                world.trace(f"node {program.node_id} {ending}: {self.name}.{call}")
        return call

    async def _unless_cancelled(self, result: Any) -> Any:
        rng = self._world.rng
        if not self.cancels or rng.random() >= CANCEL_CHANCE:
            return await result
        try:
            async with asyncio.timeout(rng.within(CANCEL_WITHIN_US) / 1e6):
                return await result
        except TimeoutError:
            raise OutcomeUnknown("the caller has cancelled it") from None

    async def result(self, program: Program, method: str, *args: Any, **options: Any) -> Any:
        """Return the result of a call, which is repeated until it has one."""
        while not (call := await self.call(program, method, *args, **options)).known:
            await asyncio.sleep(0.05)
        return call.result

    def known(self, method: str) -> Iterator[ObjectCall]:
        """Yield the calls of a method that have returned a value."""
        return (it for it in self.calls if it.name == method and it.known and it.result != WAITS)

    def unknown(self, method: str) -> list[ObjectCall]:
        """Return the calls of a method that may or may not have taken effect."""
        return [it for it in self.calls if it.name == method and not it.known]

    def check_linearizable(self) -> None:
        """Fail unless one order of the calls explains all results."""
        self._order_equal_calls()
        try:
            found = explain(self.calls, self._model.INITIAL, STATES_LIMIT)
        except Undecided as error:
            found = str(error)
        if found:
            raise Violation(f"linearizable: the history of {self.name} has no order:\n{found}")

    def _order_equal_calls(self) -> None:
        """Equal calls of unknown outcome are interchangeable, so the search needs one order."""
        connections: dict[object, int] = {}
        for call in self.calls:
            if not call.known:
                kind = call.name, call.arguments
                call.connection = connections.setdefault(kind, len(connections) + 1)
                call.position = int(call.called)


async def _result_of(call: Any) -> Any:
    try:
        return await call
    except TimeoutError:
        return WAITS
