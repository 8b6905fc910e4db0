"""Fibers: plain functions that run over several turns.

A long command has to give the event loop its turns. But it cannot use Python's `yield` from deep
within its calls, nor from within Lua. So it runs in a thread of its own, one *slice* per turn.
Two locks let either that thread run or the one that advances it, never both. No other code needs a
lock then, and a simulation stays deterministic.
"""

import sys
import threading
from collections.abc import Callable, Generator
from typing import Any, Generic, TypeAlias, TypeVar

T = TypeVar("T")
YieldTurn: TypeAlias = Callable[[], None]
"""A fiber calls this to end its slice. The call returns when the next slice begins."""
Steps: TypeAlias = Generator[None, None, Any]
"""Work that may take several turns: it yields between them, and returns its result."""


class Cancelled(BaseException):
    """Raised by `YieldTurn` in a fiber that is not advanced any more, to end its thread."""


def in_slices(function: Callable[[YieldTurn], T]) -> Generator[None, None, T]:
    """Run a function as a fiber, and yield after each slice; pass on its result or exception."""
    fiber = _Fiber(function)
    try:
        while fiber.advance():
            yield
    finally:
        fiber.cancel()
    return fiber.result()


class _Fiber(Generic[T]):
    """A thread, and the two locks that pass control to it and back.

    Both locks begin locked, and serve as signals: one side releases a lock to wake the other side,
    which waits to acquire it.
    """

    def __init__(self, function: Callable[[YieldTurn], T]) -> None:
        self._may_run = threading.Lock()
        self._has_stopped = threading.Lock()
        self._may_run.acquire()
        self._has_stopped.acquire()
        self._cancelled = self._ended = False
        self._results: list[T] = []
        self._error: BaseException | None = None
        threading.Thread(target=self._run, args=(function,), name="fiber", daemon=True).start()

    def advance(self) -> bool:
        """Run a slice; return whether there is another one."""
        self._may_run.release()
        self._has_stopped.acquire()
        return not self._ended

    def cancel(self) -> None:
        """End the thread, unless the interpreter is shutting down: then it would never run."""
        self._cancelled = True
        # `_yield_turn` now raises `Cancelled` in the thread, which unwinds the function.
        while not self._ended and not sys.is_finalizing():
            self.advance()

    def result(self) -> T:
        """Return what the function has returned, or raise what it has raised."""
        if self._error is not None:
            raise self._error
        return self._results.pop()

    def _run(self, function: Callable[[YieldTurn], T]) -> None:
        self._may_run.acquire()
        try:
            self._results.append(function(self._yield_turn))
        except BaseException as error:
            self._error = error
        self._ended = True
        self._has_stopped.release()

    def _yield_turn(self) -> None:
        if not self._cancelled:
            self._has_stopped.release()
            self._may_run.acquire()
        if self._cancelled:
            raise Cancelled
