"""The clock of a data group, which stamps its entries and by which keys expire.

The clock runs by elapsed time, so that a time to live lasts as long as it says, whatever the wall
clocks do. The wall clocks only steer it: it runs a little faster or slower until it is within the
span of times on which a majority of the group's nodes agrees. It never goes back.
`replica_clock.py` decides when to call the methods here.
"""

from __future__ import annotations

from eraft import limits
from eraft._shared import base_classes
from eraft.node.peers.clocks import Span

# A group's clock runs faster or slower than real time by at most this share.
CLOCK_STEER_SHARE = 0.01
# The clock aims to correct its error within this time, as far as that share allows.
CLOCK_STEER_S = 10.0
_STEER_MS_PER_S = 1000 * CLOCK_STEER_SHARE
"""The same share, in milliseconds per second."""


class GroupClock(base_classes.ClockBase):
    """One replica's clock of its group, in ms; the one that counts is the leader's.

    Followers adopt the leader's time, and continue from there when they
    lead. `now_s` is monotonic and never smaller than in an earlier call.
    """

    def __init__(self, now_s: float) -> None:
        super().__init__(now_s)
        self.is_set = False
        """Whether wall clocks that agree have set this clock. After that, steering only changes its
        speed."""

    def _exact(self, now_s: float) -> float:
        """Return the unrounded time: it was `_ms` at `_at_s`, and gains `_rate` a second."""
        return self._ms + (now_s - self._at_s) * self._rate

    def follow(self, leader_ms: int, is_set: bool, now_s: float) -> None:
        """Adopt the leader's time, and whether its clock is set.

        If this node was paused, the leader's message may be old. So its time is only a lower bound.
        A second lower bound is this clock's own time, advanced at the lowest speed that a leader's
        clock can have. The clock takes the higher of the two.
        """
        reached_ms = self._ms + (now_s - self._at_s) * (1000 - _STEER_MS_PER_S)
        self._ms = max(float(leader_ms), reached_ms)
        self._at_s = now_s
        self._rate = 1000.0
        self.is_set = self.is_set or is_set

    def lead(self, stamp_ms: int, now_s: float) -> None:
        """Lead from now on. The clock moves up to `stamp_ms`, the stamp of the last entry."""
        self._ms = max(self._exact(now_s), float(stamp_ms))
        self._at_s = now_s

    def due(self, now_s: float) -> bool:
        """Whether `steer` may find something new. Nodes announce their clocks only at intervals."""
        return not self.is_set or now_s - self._at_s >= limits.LEADS_INTERVAL_S

    def steer(self, span: Span, now_s: float) -> None:
        """Bring a leader's clock nearer to the wall clocks: slowly, never back."""
        earliest_ms, latest_ms = span
        ms = self._exact(now_s)
        # Nobody knows for how long the group was down, so the clock may jump forward.
        if not self.is_set:
            ms = max(ms, float(earliest_ms))
            self.is_set = latest_ms - earliest_ms <= limits.CLOCKS_AGREE_MS
        off_ms = min(max(ms, earliest_ms), latest_ms) - ms
        self._ms = ms
        self._at_s = now_s
        self._rate = 1000 + min(max(off_ms / CLOCK_STEER_S, -_STEER_MS_PER_S), _STEER_MS_PER_S)
