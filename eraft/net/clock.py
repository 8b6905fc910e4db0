"""The system clocks from which a node gets its time.

A node reads no clock itself: the shell passes the time in. `time.monotonic` stands still while the
machine is suspended, but a node has to notice that time has passed. So `Clock` keeps the total time
of such sleep, which the ticker updates and the shell adds.
"""

import time
from functools import partial
from typing import Final

boot_time_s: Final = partial(time.clock_gettime, time.CLOCK_BOOTTIME)
"""The clock of leases. `Clock` would not do: it learns of a sleep only at the next tick."""


def _slept_s() -> float:
    """Return for how long the machine has slept, which the event loop's clock leaves out."""
    # The boot time is read first, so that the time between the two calls does not count as sleep.
    return boot_time_s() - time.monotonic()


class Clock:
    """The wall clock, and a monotonic one that also runs while the machine sleeps."""

    def __init__(self) -> None:
        self.slept_s = _slept_s()
        """For how long the machine has slept. Add this to `time.monotonic`."""

    def read(self) -> tuple[int, float]:
        """Return the wall clock in ms and the monotonic one in s."""
        return time.time_ns() // 1_000_000, time.monotonic() + self.slept_s

    def add_sleep(self) -> None:
        """Look whether the machine has slept since the last call."""
        self.slept_s = max(self.slept_s, _slept_s())
