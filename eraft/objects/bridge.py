"""The bridge that carries calls from any thread or event loop into a member's own event loop.

A member's node and `Client` may be used only in the member's loop, but a program calls its objects
from anywhere. `BoundMethod` and the operations of `Member` therefore pass through `Bridge.run`,
which blocks, or through `Bridge.run_async`.

A *member* is a process that keeps a copy of the objects. A *guard* is a check that runs before each
call of a `with` block, and is kept in a context variable (`guards.py`).
"""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from contextvars import Context
from functools import partial
from typing import Any, Generic, ParamSpec, TypeVar

from eraft.errors import NotApplied

P = ParamSpec("P")
R = TypeVar("R")
Start = Callable[[], Coroutine[Any, Any, R]]
"""A function that creates the coroutine, so that a refused call leaves none unawaited."""

_CANCEL_S = 1.0
"""The time for which `close` waits for cancelled tasks. A task that still runs is abandoned."""
_WOULD_BLOCK = (
    "a blocking call in the member's own event loop would never return. In a coroutine, write"
    " `await obj.method.aio(...)` and `async with`. In a replicated method, reach another object"
    ' through `self`, as in `Counter(self, "name").add(1)`'
)


class Bridge:
    """Runs coroutines in the member's loop, between `open` and `close`."""

    def __init__(self) -> None:
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread_id = 0
        self._process_id = os.getpid()
        self._running: set[Future[Any]] = set()
        """The coroutines for which other threads wait."""
        self._tasks: set[asyncio.Task[Any]] = set()
        self._lock = threading.Lock()
        """Keeps a coroutine from reaching a loop that ends before it has run."""

    @property
    def is_open(self) -> bool:
        return self._loop is not None

    def open(self) -> None:
        """Called in the member's loop when the member has started."""
        self._thread_id = threading.get_ident()
        self._process_id = os.getpid()
        self._loop = asyncio.get_running_loop()

    async def close(self) -> None:
        """Refuse new coroutines, and wait for the running ones, which end as the member stops."""
        with self._lock:
            self._loop = None
            running = [*self._running]
        await asyncio.gather(*map(asyncio.wrap_future, running), return_exceptions=True)
        for task in self._tasks:
            task.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks, timeout=_CANCEL_S)

    def start_task(
        self, coroutine: Coroutine[Any, Any, R], context: Context | None = None
    ) -> asyncio.Task[R]:
        """In the member's loop, start a task that ends with the member at the latest.

        By default it gets a new context, so that the caller's guards do not apply to it.
        """
        task = asyncio.create_task(coroutine, context=Context() if context is None else context)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def run(self, start: Start[R]) -> R:
        """Block until a coroutine has its result. An interrupt, as by Ctrl-C, cancels it."""
        if self.is_open and threading.get_ident() == self._thread_id:
            raise RuntimeError(_WOULD_BLOCK)
        future = self._submit(start)
        try:
            return future.result()
        finally:
            future.cancel()

    async def run_async(self, start: Start[R]) -> R:
        """Await a coroutine from any event loop."""
        if asyncio.get_running_loop() is self._loop:
            return await start()
        return await asyncio.wrap_future(self._submit(start))

    def call_soon(self, function: Callable[[], object]) -> None:
        """Call a function in the member's loop, unless the member does not run."""
        with self._lock:
            if self._loop is not None:
                self._loop.call_soon_threadsafe(function)

    def _submit(self, start: Start[R]) -> Future[R]:
        if self.is_open and os.getpid() != self._process_id:
            raise NotApplied("the member runs in the parent process: start it after the fork")
        with self._lock:
            if self._loop is None:
                raise NotApplied("the member is not running: call it within `with member:`")
            future = asyncio.run_coroutine_threadsafe(start(), self._loop)
            self._running.add(future)
        future.add_done_callback(self._forget)
        return future

    def _forget(self, future: Future[Any]) -> None:
        with self._lock:
            self._running.discard(future)


class Operation(Generic[P, R]):
    """An operation of a member. Call it to block, or await `aio`."""

    def __init__(self, bridge: Bridge, function: Callable[P, Coroutine[Any, Any, R]]) -> None:
        self._bridge = bridge
        self._function = function

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R:
        return self._bridge.run(partial(self._function, *args, **kwargs))

    async def aio(self, *args: P.args, **kwargs: P.kwargs) -> R:
        return await self._bridge.run_async(partial(self._function, *args, **kwargs))
