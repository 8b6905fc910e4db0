"""The signals that interrupt a benchmark. None of them may end it before it has cleaned up."""

from __future__ import annotations

import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


@contextmanager
def handled_by(on_interrupt: Callable[[], None]) -> Iterator[None]:
    """Call a function at each of these signals while the block runs, instead of ending the block.

    A signal that is ignored stays ignored, as `nohup` expects.
    """
    heeded = [it for it in _SIGNALS if signal.getsignal(it) != signal.SIG_IGN]
    before = {it: signal.signal(it, lambda *_: on_interrupt()) for it in heeded}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
