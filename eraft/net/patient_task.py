"""A task that gets time to clean up when a program cancels all tasks of its event loop.

`asyncio.run` cancels all tasks when it ends. A node that is embedded in a program (`eraft.host`)
still has to close its files and threads then, so it does that in a `PatientTask`.
"""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any, TypeVar

from eraft import limits

T = TypeVar("T")


class PatientTask(asyncio.Task[T]):
    """A task whose `cancel` calls `hurry` at once, but takes effect only after limits.SHUT_DOWN_S.

    A coroutine cannot arrange that by itself: if it is cancelled before its first step, it never
    runs.
    """

    def __init__(
        self, coroutine: Coroutine[Any, Any, T], hurry: Callable[[], None] = lambda: None
    ) -> None:
        super().__init__(coroutine)
        self._hurry = hurry

    def cancel(self, msg: Any = None) -> bool:
        if self.done():
            return False
        self._hurry()
        timer = self.get_loop().call_later(limits.SHUT_DOWN_S, super().cancel, msg)
        self.add_done_callback(lambda _: timer.cancel())
        return True


async def finished(future: asyncio.Future[T]) -> T:
    """Await a future to its end. A cancellation of the caller is raised only then."""
    try:
        return await asyncio.shield(future)
    finally:
        while not future.done():
            with suppress(asyncio.CancelledError):
                await asyncio.wait((future,))
