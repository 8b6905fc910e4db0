"""SIGTERM and SIGINT, borrowed from a program that has no handlers of its own."""

import asyncio
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final

STOP_SIGNALS: Final = (signal.SIGTERM, signal.SIGINT)

_borrowers: list[Callable[[str], None]] = []
_lent: dict[signal.Signals, Any] = {}
"""The handlers that the process had before."""


@contextmanager
def borrowed(stop: Callable[[str], None]) -> Iterator[None]:
    """Call `stop` in the running loop with the name of each signal that would end the process.

    A signal that the program handles or ignores stays the program's. Only the main thread can
    handle signals, so in another one this does nothing.
    """
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    loop = asyncio.get_running_loop()

    def borrower(name: str) -> None:
        loop.call_soon_threadsafe(stop, name)

    _borrowers.append(borrower)
    # Not `add_signal_handler`: the loop could not give the earlier handler back.
    for number in STOP_SIGNALS:
        if _is_default(signal.getsignal(number)):
            _lent[number] = signal.signal(number, _on_signal)
    try:
        yield
    finally:
        _borrowers.remove(borrower)
        while _lent and not _borrowers:
            number, handler = _lent.popitem()
            if signal.getsignal(number) is _on_signal:
                signal.signal(number, handler)


def _on_signal(number: int, _: object) -> None:
    for borrower in _borrowers:
        borrower(signal.Signals(number).name)


def _is_default(handler: object) -> bool:
    """Return whether a handler is the system's, Python's, or that of `asyncio.run` for Ctrl-C."""
    owner = getattr(getattr(handler, "func", None), "__self__", None)
    is_of_run = isinstance(owner, asyncio.Runner)
    return is_of_run or handler in (signal.SIG_DFL, signal.default_int_handler)
