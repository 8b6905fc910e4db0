"""The timeouts of a call that waits.

A method and its guards run again and again while their call waits, and each run may give `wait`
another `timeout_s`. The `Client` shows the outcome of each such run to the call's `Timeouts`.

The timeout of the first run counts from the beginning of the call. That of a later run counts from
the end of that run. The timeout that ends first holds, so a method may give the same number each
time. A timeout of the method lasts for the whole call. One of a guard lasts only while that guard
holds the call up.

A timeout is a duration on the member's clock. A time of the group's clock belongs in `until`
instead, because a dry run sees only the time of the last entry.
"""

from math import inf
from typing import Final, NamedTuple

from eraft.objects.entries import Call
from eraft.objects.outcomes import Outcome, Waiting


class _Timeout(NamedTuple):
    deadline_s: float
    duration_s: float


_NEVER: Final = _Timeout(inf, inf)


class Timeouts:
    """Decides when one waiting call gives up. Its times are those of the member's event loop."""

    def __init__(self) -> None:
        self.last_wait: Waiting | None = None
        self._of_method = _NEVER
        self._of_guard = _NEVER
        self._guard: bytes | None = None
        """The encoded call of the guard that has waited in the last run, None if none has."""

    @property
    def deadline_s(self) -> float:
        return self._earliest().deadline_s

    def follow(self, request: bytes, outcome: Outcome, since_s: float) -> None:
        """Called with each run of the call that waits, whether it was a real or a dry run."""
        self.last_wait = outcome.waiting
        timeout_s, guard_index = self.last_wait
        given = _NEVER if timeout_s is None else _Timeout(since_s + timeout_s, timeout_s)
        # An index cannot identify a guard across runs, because guards end while the call waits.
        guard = None if guard_index is None else Call.decode(request).guards[guard_index]
        if guard != self._guard:
            self._guard = guard
            self._of_guard = _NEVER
        if guard is None:
            self._of_method = min(self._of_method, given)
        else:
            self._of_guard = min(self._of_guard, given)

    def check(self, now_s: float) -> None:
        """Raise TimeoutError if a timeout is over at that time."""
        deadline_s, duration_s = self._earliest()
        if now_s >= deadline_s:
            raise TimeoutError(f"the call has waited for {duration_s:g} s, and has no effect")

    def _earliest(self) -> _Timeout:
        return min(self._of_method, self._of_guard)
