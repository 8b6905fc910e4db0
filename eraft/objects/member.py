"""`Member`, the entry point of a program that uses replicated objects.

A member runs a `Host` with the state machine of `machine.py`. It owns the `Client` through which
the program's calls go, and it runs the program's `on_leader` functions.
"""

from __future__ import annotations

import asyncio
import inspect
import os
import secrets
import signal
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, closing
from functools import partial
from typing import Any, Concatenate, Final, ParamSpec, Self, TypeVar, cast

from eraft import limits
from eraft.errors import ConfigError, NotApplied
from eraft.host import STOPPED, Host, MemberStatus
from eraft.net.loop_thread import LoopThread
from eraft.objects.bridge import Operation
from eraft.objects.client import Client
from eraft.objects.leader_tasks import LeaderTask
from eraft.objects.machine import ObjectMachines
from eraft.objects.replicated import Replicated
from eraft.objects.types.counter import Counter
from eraft.objects.types.dict import Dict
from eraft.objects.types.lock import Lock
from eraft.objects.types.queue import Queue

P = ParamSpec("P")
R = TypeVar("R")
F = TypeVar("F", bound=Callable[[], Any])

_READY_MADE: Final = (Counter, Dict, Lock, Queue)
_SESSION_ID_BYTES: Final = 16
_TASKS_END_S: Final = 2.0
"""The time for which a stopping member waits for its cancelled `on_leader` tasks. Without a
majority, their last calls would hang."""


def _operation(function: Callable[Concatenate[Any, P], Coroutine[Any, Any, R]]) -> Operation[P, R]:
    """Let a coroutine method of `Member` block its caller, and be awaited with `aio`."""

    def bound(member: Member) -> Operation[P, R]:
        return Operation(member._route.bridge, partial(function, member))

    return cast(Operation[P, R], property(bound, doc=function.__doc__))


class Member:
    """One of the processes that keep a set of objects. Each has a copy of all of them.

    `with member:` runs it in a thread of its own, and `async with member:` in the running event
    loop. Either way, any thread may call its objects, and any event loop may await them.

    Args:
        node_id: This member's key in `peers`. An id is never used for a second directory.
        peers: The host:port of every member, this one included, by node id.
        data_dir: This member's directory, which is absent or empty at its first start.
        classes: The program's own subclasses of `Replicated`. All members need the same ones.
        timeout_s: For how long a call is repeated while the group does not answer.
        settings: As for `Host.member`, such as `joins`, `replaces`, `http` or `tls_cert`.

    Raises:
        ConfigError: an argument is wrong. On entering: a port or the directory cannot be used.
    """

    def __init__(
        self,
        node_id: int,
        peers: Mapping[int, str],
        data_dir: str | os.PathLike[str],
        *,
        classes: Iterable[type[Replicated]] = (),
        timeout_s: float = limits.OBJECT_TIMEOUT_S,
        **settings: Any,
    ) -> None:
        if not (isinstance(timeout_s, int | float) and timeout_s > 0):
            raise ConfigError(f"timeout_s must be a number of seconds above 0, not {timeout_s!r}")
        if unwanted := settings.keys() & {"groups", "retry_s"}:
            raise ConfigError(f"a Member has no setting {min(unwanted)}")
        if isinstance(classes, type):
            raise TypeError(f"`classes` takes a list: classes=[{classes.__name__}]")
        machines = ObjectMachines((*_READY_MADE, *classes))
        # The client repeats failed calls itself, so the host makes only one attempt.
        self._host = Host.member(machines, node_id, peers, data_dir, retry_s=0, **settings)
        new_session_id = partial(secrets.token_bytes, _SESSION_ID_BYTES)
        self._route = Client(self._host, machines, new_session_id, timeout_s)
        """The way by which the calls of this member's objects reach the group."""
        self._leader_functions: list[Callable[[], Any]] = [self._note_leadership]
        self._leader_tasks: list[asyncio.Task[None]] = []
        """The tasks of `_leader_functions`, in order. Functions beyond them are not started yet."""
        self._is_leader = False
        self._running = AsyncExitStack()
        self._thread: LoopThread | None = None

    # Operations, which block or have `aio`

    @_operation
    async def ready(self, timeout_s: float | None = None) -> None:
        """Wait until this member votes and its group has a leader; TimeoutError after the time."""
        async with asyncio.timeout(timeout_s):
            await self._host.ready()

    @_operation
    async def stopped(self) -> int:
        """Wait until the member has stopped, as `Host.stopped` does; return 0 for a clean stop."""
        return await self._host.stopped()

    @_operation
    async def members(self) -> list[MemberStatus]:
        """Return all members, as this one knows them."""
        return self._host.members()

    @_operation
    async def remove_member(self, node_id: int) -> None:
        """Remove a member from the cluster for good: see `Host.remove_member`."""
        await self._host.remove_member(node_id)

    # Start and stop

    async def __aenter__(self) -> Self:
        self._check_not_running()
        async with AsyncExitStack() as stack:
            stack.push_async_callback(self._route.bridge.close)
            await stack.enter_async_context(self._host)
            self._route.start()
            stack.callback(self._route.stop, STOPPED)
            self._route.bridge.start_task(self._stop_calls_with_node())
            stack.push_async_callback(self._end_leader_tasks)
            self._start_leader_tasks()
            self._running = stack.pop_all()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._running.aclose()

    def __enter__(self) -> Self:
        self._check_not_running()
        self._thread = LoopThread("eraft-member")
        try:
            self._thread.start(self.__aenter__)()
        except BaseException:
            self.__exit__()  # After Ctrl-C, the node may have started all the same.
            raise
        return self

    def __exit__(self, *_: object) -> None:
        thread, self._thread = self._thread, None
        if thread is not None:
            with closing(thread):
                thread.start(self.__aexit__)()

    def _check_not_running(self) -> None:
        if self._route.bridge.is_open:
            raise RuntimeError("this member is running already")

    async def _stop_calls_with_node(self) -> None:
        """Wait until the node stops, and then end all calls with the reason for that."""
        why = STOPPED
        try:
            await self._host.stopped(signals=False)
            await self._host.ready()  # Its error says why the node has stopped.
        except NotApplied as error:
            why = str(error)
        finally:
            self._route.stop(why)

    @asynccontextmanager
    async def lifespan(self, app: object = None) -> AsyncIterator[None]:
        """Run the member with a web application: `FastAPI(lifespan=member.lifespan)`.

        If the node fails, as with its disk, the process gets SIGTERM. So the server ends, and a
        supervisor can start it again.
        """

        async def end_with_node() -> None:
            await self._host.stopped(signals=False)
            signal.raise_signal(signal.SIGTERM)

        async with self:
            ending = asyncio.create_task(end_with_node())
            try:
                yield
            finally:
                ending.cancel()

    # Leadership

    @property
    def is_leader(self) -> bool:
        """Whether this member leads, as far as it knows. One that is cut off learns late."""
        return self._is_leader

    def on_leader(self, function: F) -> F:
        """Run a function whenever this member becomes the leader. Use it as a decorator.

        An `async def` function is cancelled when the leadership ends. Any other function runs in a
        thread, and its calls raise `NotLeader` from then on. A function that raises an exception
        is logged, and starts again after a second.
        """
        try:
            inspect.signature(function).bind()
        except TypeError as error:
            raise TypeError(f"on_leader takes a function without parameters: {error}") from None
        self._leader_functions.append(function)
        self._route.bridge.call_soon(self._start_leader_tasks)
        return function

    def _start_leader_tasks(self) -> None:
        for function in self._leader_functions[len(self._leader_tasks) :]:
            task = LeaderTask(function, self._host, self._route)
            self._leader_tasks.append(self._route.bridge.start_task(task.lead()))

    async def _end_leader_tasks(self) -> None:
        """Cancel the leader's tasks while the member still runs, so they can release locks."""
        for task in self._leader_tasks:
            task.cancel()
        await asyncio.wait(self._leader_tasks, timeout=_TASKS_END_S)
        self._leader_tasks = []

    async def _note_leadership(self) -> None:
        """Keep `is_leader` true while this task runs. It is cancelled when the leadership ends."""
        self._is_leader = True
        try:
            await asyncio.Event().wait()
        finally:
            self._is_leader = False
