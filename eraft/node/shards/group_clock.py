"""The clock of a data group, which stamps its entries and by which keys expire.

It runs by elapsed time, so that a time to live lasts as long as it says whatever the wall clocks
do. They only steer it, as far as a majority of the group's nodes agrees on the time.
"""

from __future__ import annotations

from eraft import limits
from eraft._shared import base_classes
from eraft.node.peers.clocks import Span

CLOCK_STEER_SHARE = 0.01  # by which a group's clock may run faster or slower than real time
CLOCK_STEER_S = 10.0  # in which that clock corrects its error, if the share allows it
_STEER_MS_PER_S = 1000 * CLOCK_STEER_SHARE
"""By how many ms a second a leader's clock may run faster or slower than time passes."""


class GroupClock(base_classes.ClockBase):
    """One replica's clock of its group, in ms; the one that counts is the leader's.

    Followers adopt the leader's time, and continue from there when they
    lead. `now_s` is monotonic and never smaller than in an earlier call.
    """

    def __init__(self, now_s: float) -> None:
        super().__init__(now_s)
        self.is_set = False
        """Whether wall clocks that agree have set it; then it only runs, faster or slower."""

    def _exact(self, now_s: float) -> float:
        return self._ms + (now_s - self._at_s) * self._rate

    def follow(self, leader_ms: int, is_set: bool, now_s: float) -> None:
        """Adopt the leader's time, and whether its clock is set.

        If this node was paused, the leader said so long ago. So its time is only a lower bound,
        and so is the time that has passed here, at the lowest speed of a leader's clock.
        """
        reached_ms = self._ms + (now_s - self._at_s) * (1000 - _STEER_MS_PER_S)
        self._ms, self._at_s, self._rate = max(float(leader_ms), reached_ms), now_s, 1000.0
        self.is_set = self.is_set or is_set

    def lead(self, stamp_ms: int, now_s: float) -> None:
        """Lead from now on; the last entry has this stamp."""
        self._ms, self._at_s = max(self._exact(now_s), float(stamp_ms)), now_s

    def due(self, now_s: float) -> bool:
        """Whether `steer` may find something new: nodes tell their clocks once in a while."""
        return not self.is_set or now_s - self._at_s >= limits.LEADS_INTERVAL_S

    def steer(self, span: Span, now_s: float) -> None:
        """Bring a leader's clock nearer to the wall clocks: slowly, never back."""
        earliest_ms, latest_ms = span
        ms = self._exact(now_s)
        if not self.is_set:  # nobody knows for how long the group was down
            ms = max(ms, float(earliest_ms))
            self.is_set = latest_ms - earliest_ms <= limits.CLOCKS_AGREE_MS
        off_ms = min(max(ms, earliest_ms), latest_ms) - ms
        self._ms, self._at_s = ms, now_s
        self._rate = 1000 + min(max(off_ms / CLOCK_STEER_S, -_STEER_MS_PER_S), _STEER_MS_PER_S)
