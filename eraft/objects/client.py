"""The client of one member, which sends writes to its `Session` and reads to the local replica.

`BoundMethod` passes each call of the program to `Client.call`. Most of this file is about methods
that call `self.wait()`. Such a call has no effect, and the group stores nothing about it. The
client waits by itself:

1. It makes a *dry run* of the call on the local replica, to learn which rows the method reads.
2. It sleeps until one of these rows changes, and then makes another dry run.
3. It repeats the real call only once a dry run no longer waits.

A *member* is a process with a copy of all objects. A *guard* is a read call that runs before the
call itself, in the same step (`guards.py`). Waiting calls stand in *lines*, each at its `Place`. A
method may also wait `until` a time of the group's clock, which is the time of the last entry.
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Mapping
from contextvars import ContextVar
from dataclasses import dataclass
from functools import partial
from math import inf
from typing import Any, Final, Protocol, TypeVar

from eraft.errors import MemberRemoved, NotApplied, NotLeader, OutcomeUnknown
from eraft.objects import encoding, guards
from eraft.objects.bridge import Bridge
from eraft.objects.entries import TICK, Call
from eraft.objects.machine import ObjectMachine, ObjectMachines, Run
from eraft.objects.outcomes import Outcome
from eraft.objects.replicated import Replicated
from eraft.objects.session import RETRY_PAUSE_S, Session
from eraft.objects.timeouts import Timeouts
from eraft.objects.watchers import Lines, Place

T = TypeVar("T")
GID: Final = 1
"""All objects of a cluster are in one group, so a method can change several at once."""
_LOOK_AGAIN_S: Final = 60.0
"""The longest sleep of a waiting call. A member that is cut off sees no changes, and only the next
dry run shows that it has lost its group."""


class Group(Protocol):
    """The part of `Host` that the client uses. The host makes only one attempt at each request."""

    async def propose(self, gid: int, payload: bytes, *, forward: bool = False) -> Any: ...
    async def read(self, gid: int, function: Callable[[ObjectMachine, Any], T]) -> T: ...


@dataclass(slots=True)
class Tenure:
    """The leadership for which an `on_leader` thread runs.

    A thread cannot be cancelled. So once its tenure is over, its calls raise `NotLeader` instead.
    """

    is_over: bool = False


tenure: ContextVar[Tenure | None] = ContextVar("eraft.objects.tenure", default=None)


class Client:
    """Carries out calls between `start` and `stop`, in the member's event loop."""

    def __init__(
        self,
        group: Group,
        machines: ObjectMachines,
        new_session_id: Callable[[], bytes],
        timeout_s: float,
    ) -> None:
        self.bridge = Bridge()
        self._group = group
        self._machines = machines
        self._new_session_id = new_session_id
        self._timeout_s = timeout_s
        self._session: Session
        self._lines = Lines(machines.watchers)

    @property
    def classes(self) -> Mapping[str, type[Replicated]]:
        return self._machines.classes

    def start(self) -> None:
        """Called when the member has started."""
        propose = partial(self._group.propose, GID, forward=True)
        self._session = Session(propose, self._new_session_id, self._timeout_s)
        self.bridge.open()

    def stop(self, why: str) -> None:
        """End all calls, and refuse further ones."""
        self._session.close(why)
        self.wake_all()

    def wake_all(self) -> None:
        """Let the calls that wait check whether they may still do so."""
        self._machines.watchers.wake_all()

    async def call(self, request: bytes, writes: bool) -> Any:
        """Carry out a call. Return the method's value, or raise its exception."""
        began_s = asyncio.get_running_loop().time()
        outcome = await self._attempt(request, writes)
        if outcome.waits:
            outcome = await self._wait_and_repeat(request, writes, outcome, began_s)
        return outcome.result()

    def _attempt(self, request: bytes, writes: bool) -> Awaitable[Outcome]:
        self._check_allowed()
        return self._session.write(request) if writes else self._read(request)

    def _check_allowed(self) -> None:
        self._session.check_open()
        if (own := tenure.get()) is not None and own.is_over:
            raise NotLeader("this member no longer leads, so its `on_leader` task has to end")

    async def _read(self, request: bytes) -> Outcome:
        """Run a read method on the local replica.

        The replica knows only the time of its last entry. So if the method has used the time, log
        an empty call to bring the time forward, and run the method again.
        """
        run = await self._query(lambda machine: machine.run(request))
        if run.transaction.uses_time:
            try:
                await self._session.write(TICK)
            except OutcomeUnknown as error:
                raise NotApplied(f"the read has got no current time: {error}") from None
            run = await self._query(lambda machine: machine.run(request))
        return run.outcome

    async def _query(self, function: Callable[[ObjectMachine], T]) -> T:
        """Call a function with the state machine, once that has all acknowledged writes."""
        loop = asyncio.get_running_loop()
        deadline_s = loop.time() + self._timeout_s
        while True:
            self._check_allowed()
            try:
                return await self._group.read(GID, lambda machine, _: function(machine))
            except MemberRemoved:
                raise
            except NotApplied as error:
                if loop.time() >= deadline_s:
                    raise NotApplied(f"no answer within {self._timeout_s:g} s ({error})") from None
            await asyncio.sleep(RETRY_PAUSE_S)

    # Calls that wait

    async def _wait_and_repeat(
        self, request: bytes, writes: bool, outcome: Outcome, began_s: float
    ) -> Outcome:
        loop = asyncio.get_running_loop()
        timeouts = Timeouts()
        timeouts.follow(request, outcome, began_s)
        # Equal writes share a line, in which only the first one watches the rows (see `Lines`). A
        # read gets a line of its own, because one change can satisfy any number of reads. So does a
        # guarded write, because its guard can end while the other calls still wait.
        shares_line = writes and not Call.decode(request).guards
        line = self._line_of(request, outcome.waiting.timeout_s) if shares_line else object()
        with self._lines.joined(line) as place:
            while True:
                timeouts.check(loop.time())
                await self._wait(request, place, timeouts)
                request = self._with_present_guards(request)
                outcome = await self._attempt(request, writes)
                if not outcome.waits:
                    return outcome
                self._follow(request, outcome, place, timeouts)

    def _follow(self, request: bytes, outcome: Outcome, place: Place, timeouts: Timeouts) -> None:
        """Called with each further run that waits."""
        # The other calls of the line see no changes, and would not learn of their new timeouts.
        if place.is_first and outcome.waiting != timeouts.last_wait:
            self._machines.watchers.wake(place.others)
        # The run may have stood behind an election. Counted from before that, the time that is left
        # until a deadline would end too early.
        timeouts.follow(request, outcome, asyncio.get_running_loop().time())

    def _line_of(self, request: bytes, timeout_s: float | None) -> bytes:
        """Return what equal calls have in common. Their timeouts may differ, as for a deadline.

        `timeout_s` is what the method has passed to `wait`. An argument of that name with another
        value is no timeout, and may decide whether the call can go on.
        """
        call = Call.decode(request)
        function = self.classes[call.class_name]._methods[call.method].function
        arguments = inspect.signature(function).bind(None, *call.args, **call.kwargs).arguments
        if arguments.get("timeout_s") == timeout_s:
            arguments.pop("timeout_s", None)
        return encoding.encode([call.class_name, call.object_name, call.method, dict(arguments)])

    def _with_present_guards(self, request: bytes) -> bytes:
        """Return the call without the guards whose `with` blocks have ended while it waited."""
        return Call.decode(request)._replace(guards=guards.active(self)).encode()

    async def _wait(self, request: bytes, place: Place, timeouts: Timeouts) -> None:
        """Wait until a call that has just run is worth repeating, or raise TimeoutError."""
        loop = asyncio.get_running_loop()
        # The group's clock is at least `ahead_s` ahead of the loop's. With that, a time of the
        # group can be turned into a time of the loop.
        ahead_s = -inf
        while True:
            # The time is taken before the dry run, so a call gives up only after a look at the
            # rows as they were at its deadline.
            looked_s = loop.time()
            wakeup = loop.create_future()
            try:
                guards.watch(self, wakeup)
                request = self._with_present_guards(request)
                run = await self._query(partial(self._try, request, place, wakeup))
                ahead_s = max(ahead_s, run.transaction.now - loop.time())
                due_s = inf if run.until is None else run.until - ahead_s
                if not run.outcome.waits or loop.time() >= due_s:
                    return
                self._check_allowed()
                self._follow(request, run.outcome, place, timeouts)
                timeouts.check(looked_s)
                # Only the first call of a line wakes at `due_s`. The others are woken when a call
                # leaves the line.
                pause_s = min(timeouts.deadline_s, due_s if place.is_first else inf) - loop.time()
                await asyncio.wait([wakeup], timeout=min(max(pause_s, 0), _LOOK_AGAIN_S))
            finally:
                wakeup.cancel()

    def _try(
        self, request: bytes, place: Place, wakeup: asyncio.Future[None], machine: ObjectMachine
    ) -> Run:
        """Make a dry run of a call, and watch its rows if it waits.

        Both happen within one read, so no entry can change the rows in between.
        """
        run = machine.run(request)
        if run.outcome.waits:
            rows = run.transaction.watched if place.is_first else ()
            self._machines.watchers.add(wakeup, [place, *rows])
        return run
