"""A timer for the event loop that is exact to microseconds."""

import asyncio
import contextlib
import ctypes
import os
import time
from collections.abc import Callable

_TimerSpec = ctypes.c_long * 4
"""`struct itimerspec`: the interval and the first expiry, each in seconds and nanoseconds."""


class Alarm:
    """A timerfd. The loop's own timers round to milliseconds, which is longer than a read takes."""

    def __init__(self, ring: Callable[[], None]) -> None:
        self._ring = ring
        self._libc = ctypes.CDLL(None, use_errno=True)  # `os` has timerfds from Python 3.13 on
        self._fd = self._libc.timerfd_create(time.CLOCK_MONOTONIC, os.O_NONBLOCK | os.O_CLOEXEC)
        if self._fd < 0:
            number = ctypes.get_errno()
            raise OSError(number, os.strerror(number))
        asyncio.get_running_loop().add_reader(self._fd, self._on_readable)

    def set(self, delay_s: float) -> None:
        """Ring once after the delay, instead of at any time that was set before."""
        expiry = divmod(max(1, round(delay_s * 1e9)), 10**9)  # 0 would disarm the timer
        self._libc.timerfd_settime(self._fd, 0, _TimerSpec(0, 0, *expiry), None)

    def close(self) -> None:
        asyncio.get_running_loop().remove_reader(self._fd)
        os.close(self._fd)

    def _on_readable(self) -> None:
        with contextlib.suppress(BlockingIOError):  # it has been set again since it expired
            os.read(self._fd, 8)
        self._ring()
