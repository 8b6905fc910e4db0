"""The pace of a long script or transaction: its slices, and the limits of its CPU time."""

from collections.abc import Callable
from time import thread_time

from eraft import limits
from eraft.scripting.script import Stopped

_LEAST_S = 1e-6
"""The guard rounds its time, and takes 0 for the end."""


class Pace:
    """Lets the thread that makes it give way to the event loop, and stops it when its time is over.

    Scripts have `script_s` together. A command on a million elements takes longer, and ends by
    itself. So slices within one command count only towards limits.LONG_RUN_S, as do those of a
    transaction outside its scripts.

    All methods raise `Stopped` at these limits, and whatever `give_way` raises.
    """

    def __init__(self, give_way: Callable[[], None], script_s: float) -> None:
        self.in_script = False
        """Whether a script runs, or a command that it has called."""
        self._give_way = give_way
        self._script_s = self._left_s = script_s
        self._began_s = self._slice_began_s = thread_time()
        self._in_command = False
        """Whether the present slice has had nothing but the command in which it began."""

    def renew(self) -> float:
        """Called outside commands: give way if it is time. Return the seconds until the next."""
        self._in_command = False
        left_s = self._slice_began_s + limits.LONG_SLICE_S - thread_time()
        if left_s > _LEAST_S:
            return left_s
        self._end_slice()
        return limits.LONG_SLICE_S

    def pause_command(self) -> None:
        """Give way within a command."""
        self._end_slice()
        self._in_command = True

    def _end_slice(self) -> None:
        now_s = thread_time()
        if self.in_script and not self._in_command:
            self._left_s -= now_s - self._slice_began_s
        if self._left_s <= 0:
            raise Stopped(f"it takes more than {self._script_s:g} s of CPU time (script_time_s)")
        if now_s - self._began_s > limits.LONG_RUN_S:
            raise Stopped(f"its commands take more than {limits.LONG_RUN_S:g} s of CPU time")
        self._slice_began_s = now_s
        self._give_way()
