"""SIGTERM and SIGINT, borrowed from a program while it waits for its node to stop.

A node that is embedded in a program (`eraft.host`) should stop cleanly at these signals, but their
handlers belong to the program. So `borrowed` installs a handler only for the duration of the wait.
That handler stops every waiting node, and also calls the program's own handler. Afterwards the
earlier handler is put back.
"""

import asyncio
import signal
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from types import FrameType
from typing import Any, Final, NamedTuple

STOP_SIGNALS: Final = (signal.SIGTERM, signal.SIGINT)


class _Borrower(NamedTuple):
    numbers: list[signal.Signals]
    loop: asyncio.AbstractEventLoop
    stop: Callable[[str], None]


_borrowers: list[_Borrower] = []


class _Handler:
    """Stops the nodes that have borrowed a signal, and passes it on to the program's handler."""

    def __init__(self, before: Any) -> None:
        self.before = before

    def __call__(self, number: int, frame: FrameType | None) -> None:
        borrowers = _borrowers_of(number)
        for it in borrowers:
            it.loop.call_soon_threadsafe(it.stop, signal.Signals(number).name)
        if not _is_default(self.before):
            if callable(self.before):
                self.before(number, frame)
        # The program had saved this handler, and has put it back after the wait ended. Let the
        # signal have its default effect.
        elif not borrowers:
            signal.signal(number, self.before)
            signal.raise_signal(number)


def handlers() -> dict[signal.Signals, Any]:
    """Return the program's own handlers of the signals that stop a node."""
    found = {it: signal.getsignal(it) for it in STOP_SIGNALS}
    return {number: it.before if isinstance(it, _Handler) else it for number, it in found.items()}


@contextmanager
def borrowed(stop: Callable[[str], None], at_start: Mapping[signal.Signals, Any]) -> Iterator[None]:
    """Call `stop` in the running loop with the name of each signal; a program's handler runs too.

    `at_start` is the result of `handlers` when the node started. If the program has installed a
    handler of its own since then, that signal is not borrowed. Existing programs rely on this,
    because earlier releases replaced the handlers at the node's start. Only the main thread can
    handle signals, so in other threads this does nothing.
    """
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    numbers = [
        number
        for number, handler in handlers().items()
        # None is a handler in C, which Python can neither call nor put back.
        if handler is not None and (handler == at_start[number] or _is_default(handler))
    ]
    borrower = _Borrower(numbers, asyncio.get_running_loop(), stop)
    _borrowers.append(borrower)
    # Not `add_signal_handler`: the loop could not give the earlier handler back.
    for number in numbers:
        if not isinstance(handler := signal.getsignal(number), _Handler):
            signal.signal(number, _Handler(handler))
    try:
        yield
    finally:
        _borrowers.remove(borrower)
        for number in numbers:
            handler = signal.getsignal(number)
            if isinstance(handler, _Handler) and not _borrowers_of(number):
                signal.signal(number, handler.before)


def _borrowers_of(number: int) -> list[_Borrower]:
    return [it for it in _borrowers if number in it.numbers]


def _is_default(handler: object) -> bool:
    """Return whether a handler is the system's, Python's, or that of `asyncio.run` for Ctrl-C."""
    # The handler of `asyncio.run` is a `partial` of a method of its `Runner`.
    owner = getattr(getattr(handler, "func", None), "__self__", None)
    is_of_run = isinstance(owner, asyncio.Runner)
    return is_of_run or handler in (signal.SIG_DFL, signal.default_int_handler)
