"""The pace of a long script or transaction: its slices, and the limit of its CPU time."""

from collections.abc import Callable
from time import thread_time
from typing import Final

from eraft import limits
from eraft.scripting.script import Stopped

KILLED: Final = "Script killed by user with SCRIPT KILL"
_LEAST_S = 1e-6
"""The guard rounds its time, and takes 0 for the end."""


class Pace:
    """Lets the thread that makes it yield to the event loop, and stops it after `limit_s`.

    Commands in Python take many times as long as in Redis, for which scripts are written. So only
    limits.COMMAND_TIME_SHARE of their time counts. Each of the writes, which `count_writes`
    returns, adds limits.WRITE_TIME_S: so a script can remove a backlog, while a mere loop ends.

    `renew` and `end_slice` raise `Stopped` at the limit, and whatever `yield_turn` raises.
    """

    def __init__(
        self, yield_turn: Callable[[], None], limit_s: float, count_writes: Callable[[], int] = int
    ) -> None:
        self.is_killed = False
        """Set between two slices, to stop it."""
        self._yield_turn = yield_turn
        self._count_writes = count_writes
        self._limit_s = self._left_s = limit_s
        self._counted_s = self._slice_began_s = thread_time()
        self._share = 1.0

    def renew(self) -> float:
        """Yield if it is time; return the seconds until then."""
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
        """Called after it."""
        self._count(1.0)

    def _count(self, next_share: float) -> None:
        now_s = thread_time()
        self._left_s -= (now_s - self._counted_s) * self._share
        self._counted_s, self._share = now_s, next_share
