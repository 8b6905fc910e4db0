"""The tasks that a member runs only while it leads: see `Member.on_leader`."""

from __future__ import annotations

import asyncio
import inspect
import logging
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

from eraft.errors import NotApplied
from eraft.host import Host
from eraft.objects.client import GID, Client, Tenure, tenure

logger = logging.getLogger("eraft.objects")

_RESTART_PAUSE_S: Final = 1.0


class LeaderTask:
    """Runs a function once in each of the member's terms as the leader."""

    def __init__(self, function: Callable[[], Any], host: Host[Any], client: Client) -> None:
        self._function = function
        self._host = host
        self._client = client
        self._thread: asyncio.Future[Exception | None] | None = None
        """A future that ends with the latest thread. Its result is that thread's exception, or
        None."""

    async def lead(self) -> None:
        """Start and stop the function as the leadership changes, until the node stops."""
        # `elected` raises NotApplied once the node has stopped.
        with suppress(NotApplied):
            while True:
                term = await self._host.elected(GID)
                running = asyncio.create_task(self._run_to_its_end())
                try:
                    await self._host.deposed(GID, term)
                finally:
                    running.cancel()
                    await asyncio.wait([running])

    async def _run_to_its_end(self) -> None:
        """Run the function, and restart it after a failure, as no other member does its work."""
        while True:
            try:
                if inspect.iscoroutinefunction(self._function):
                    await self._function()
                else:
                    await self._run_in_thread()
                return
            except Exception:
                logger.exception("the leader's task %r has failed", self._function)
                # The function has failed while it was being cancelled, so it must not start again.
                if (task := asyncio.current_task()) and task.cancelling():
                    return
            await asyncio.sleep(_RESTART_PAUSE_S)

    async def _run_in_thread(self) -> None:
        if self._thread is not None:  # The thread of an earlier term may still be busy.
            await asyncio.wait([self._thread])
        own = Tenure()
        self._thread = ended = asyncio.get_running_loop().create_future()
        # The process must be able to end while the function blocks.
        threading.Thread(target=self._run, args=(own, ended), daemon=True).start()
        try:
            if error := await asyncio.shield(ended):
                raise error
        finally:
            # A thread cannot be cancelled. Instead its calls raise `NotLeader` from now on, and
            # those that wait are woken to notice that.
            own.is_over = True
            self._client.wake_all()

    def _run(self, own: Tenure, ended: asyncio.Future[Exception | None]) -> None:
        tenure.set(own)
        failure = None
        try:
            # A function such as a lambda may only return a coroutine, which nobody would await.
            if inspect.iscoroutine(result := self._function()):
                result.close()
                raise TypeError("pass the `async def` function itself to on_leader")
        except Exception as error:
            failure = error
        finally:
            self._client.bridge.call_soon(partial(ended.set_result, failure))
