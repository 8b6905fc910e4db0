"""Fibers: plain functions that run over several turns.

A function cannot yield from within its calls, nor from within Lua. So it runs in a thread of its
own. Two locks let either that thread run or the one that advances it, never both. No other code
needs a lock then, and a simulation stays exact.
"""

import sys
import threading
from collections.abc import Callable, Generator
from typing import Any, Generic, TypeAlias, TypeVar

T = TypeVar("T")
YieldTurn: TypeAlias = Callable[[], None]
"""Ends the slice of a fiber, and returns in the next one."""
Steps: TypeAlias = Generator[None, None, Any]
"""Work that may take several turns: it yields between them, and returns its result."""


class Cancelled(BaseException):
    """Raised by `YieldTurn` in a fiber that is not advanced any more, to end its thread."""


def in_slices(function: Callable[[YieldTurn], T]) -> Generator[None, None, T]:
    """Run a function as a fiber, and yield whenever it yields; return or raise what it does."""
    fiber = _Fiber(function)
    try:
        while fiber.advance():
            yield
    finally:
        fiber.cancel()
    return fiber.result()


class _Fiber(Generic[T]):
    def __init__(self, function: Callable[[YieldTurn], T]) -> None:
        self._may_run, self._has_stopped = threading.Lock(), threading.Lock()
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
        """End the thread. When the interpreter ends, threads run no longer."""
        self._cancelled = True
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
