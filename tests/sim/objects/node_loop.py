"""An asyncio event loop whose callbacks and timers are events of one simulated node.

So a program pauses with its node, and none of its timers fires after the node has stopped.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Coroutine
from contextvars import Context
from typing import Any

from eraft.objects import BoundMethod
from tests.sim.world import World


class NodeLoop(asyncio.AbstractEventLoop):
    """The loop of one start of a node. An exception that nobody handles fails the simulation."""

    def __init__(self, world: World, node_id: int) -> None:
        self._world = world
        self._node_id = node_id
        self._incarnation = world.incarnation(node_id)
        self._ready: deque[asyncio.Handle] = deque()
        self._is_scheduled = False
        self._tasks: dict[asyncio.Task[Any], None] = {}
        """In the order of their creation, which a set would not keep."""

    # For asyncio

    def time(self) -> float:
        return self._world.clocks(self._node_id)[1]

    def call_soon(
        self, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> asyncio.Handle:
        handle = asyncio.Handle(callback, args, self, context)
        self._make_ready(handle)
        return handle

    call_soon_threadsafe = call_soon

    def call_later(
        self, delay: float, callback: Callable[..., object], *args: Any, **options: Any
    ) -> asyncio.TimerHandle:
        return self.call_at(self.time() + delay, callback, *args, **options)

    def call_at(
        self, when: float, callback: Callable[..., object], *args: Any, **options: Any
    ) -> asyncio.TimerHandle:
        timer = asyncio.TimerHandle(when, callback, args, self, **options)
        delay_s = max(when - self.time(), 0) / self._world.clock_rate[self._node_id]
        self._later(int(delay_s * 1e6) + 1, self._make_ready, timer)
        return timer

    def create_future(self) -> asyncio.Future[Any]:
        return asyncio.Future(loop=self)

    def create_task(self, coro: Coroutine[Any, Any, Any], **options: Any) -> asyncio.Task[Any]:
        task = asyncio.Task(coro, loop=self, **options)
        self._tasks[task] = None
        task.add_done_callback(self._on_task_done)
        return task

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        """Raise the exception of a callback. Ignore what the garbage collector reports."""
        if "handle" in context:
            raise context["exception"]

    def get_debug(self) -> bool:
        return False

    def is_running(self) -> bool:
        return True

    def _timer_handle_cancelled(self, handle: asyncio.TimerHandle) -> None:
        """Leave the timer's event in the queue; it does nothing."""

    # For the simulation

    def wind_up(self) -> None:
        """End all tasks without the node, so that the garbage collector runs none of their code."""
        while self._ready or self._tasks:
            while self._ready:
                self._run_ready()
            for task in self._tasks:
                task.cancel()

    def _on_task_done(self, task: asyncio.Task[Any]) -> None:
        del self._tasks[task]
        # The error of a single call goes to the task that awaits it, as in `Hold`.
        is_call = task.get_coro().__qualname__ == BoundMethod.aio.__qualname__
        if not (task.cancelled() or is_call):
            task.result()

    def _later(self, delay_us: int, action: Callable[..., None], *details: Any) -> None:
        if self._world.incarnation(self._node_id) == self._incarnation:
            self._world.later(delay_us, self._node_id, action, *details)

    def _make_ready(self, handle: asyncio.Handle) -> None:
        if handle.cancelled():
            return
        self._ready.append(handle)
        if not self._is_scheduled:
            self._is_scheduled = True
            self._later(0, self._iterate)

    def _iterate(self) -> None:
        self._is_scheduled = False
        with self._world.acting(self._node_id):
            self._run_ready()

    def _run_ready(self) -> None:
        """Run the callbacks that are ready, but not those that they add."""
        asyncio._set_running_loop(self)
        try:
            for _ in range(len(self._ready)):
                handle = self._ready.popleft()
                if not handle.cancelled():
                    handle._run()
        finally:
            asyncio._set_running_loop(None)
