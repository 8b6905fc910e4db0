"""The pace of a long script or transaction: its slices, and the limit of its CPU time.

A long script runs in a fiber, and has to yield to the event loop regularly.
`node/shards/long_scripts.py` makes a `Pace` for it, and the guard calls `renew` whenever the time
of a slice is used up.

The *guard* is the Lua hook that enforces the limits of a script. A *slice* is the part of the
script that runs in one turn, and `yield_turn` ends it.
"""

from collections.abc import Callable
from time import thread_time
from typing import Final

from eraft import limits
from eraft.scripting.script import Stopped

KILLED: Final = "Script killed by user with SCRIPT KILL"
_LEAST_S = 1e-6
"""A slice ends when less than this is left: the guard rounds its time, and takes 0 for "stop"."""


class Pace:
    """Measures the CPU time of the thread that makes it, and stops that thread after `limit_s`.

    Scripts are written for Redis, and commands in Python take many times as long. So only
    limits.COMMAND_TIME_SHARE of the time in commands counts. Each write also extends the limit by
    limits.WRITE_TIME_S, and `count_writes` returns their number. So a script can remove a large
    backlog, while a loop that writes nothing is stopped.

    `renew` and `end_slice` raise `Stopped` at the limit, and whatever `yield_turn` raises.
    """

    def __init__(
        self, yield_turn: Callable[[], None], limit_s: float, count_writes: Callable[[], int] = int
    ) -> None:
        self.is_killed = False
        """SCRIPT KILL sets this between two slices, to stop the script."""
        self._yield_turn = yield_turn
        self._count_writes = count_writes
        self._limit_s = self._left_s = limit_s
        self._counted_s = self._slice_began_s = thread_time()
        self._share = 1.0

    def renew(self) -> float:
        """Yield if the slice is over; return the seconds that are left until the next yield."""
        left_s = self._slice_began_s + limits.LONG_SLICE_S - thread_time()
        if left_s > _LEAST_S:
            return left_s
        self.end_slice()
        return limits.LONG_SLICE_S

    def end_slice(self) -> None:
        """Yield to the event loop."""
        self._count(self._share)
        if self._left_s + self._count_writes() * limits.WRITE_TIME_S <= 0:
            raise Stopped(f"it takes more than {self._limit_s:g} s of CPU time (script_time_s)")
        self._slice_began_s = self._counted_s
        self._yield_turn()
        if self.is_killed:
            raise Stopped(KILLED)

    def begin_command(self) -> None:
        """Called before the declared function of a command."""
        self._count(limits.COMMAND_TIME_SHARE)

    def end_command(self) -> None:
        """Called after the declared function of a command."""
        self._count(1.0)

    def _count(self, next_share: float) -> None:
        """Charge the time since the last call at the present share, and go on with `next_share`."""
        now_s = thread_time()
        self._left_s -= (now_s - self._counted_s) * self._share
        self._counted_s = now_s
        self._share = next_share
