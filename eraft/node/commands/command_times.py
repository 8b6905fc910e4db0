"""The times of INFO commandstats, estimated from the latency histograms.

Commands are not timed one by one: that would cost as much as the fastest of them. Instead each call
counts as the mean latency that the reads, or the writes, had in its second.
"""

from __future__ import annotations

from collections import Counter, defaultdict

from eraft.node.commands.statistics import Statistics
from eraft.node.routing.router import Router
from eraft.node.timings import READ, WRITE, Histogram, Timings
from eraft.shardkv.command_table.specs import ALL_COMMANDS, Kind

SETTLE_S = 1.0  # the interval between two estimates


class CommandTimes:
    """How long the clients of this node have waited for each command."""

    def __init__(self, timings: Timings, statistics: Statistics, router: Router) -> None:
        self._timings = timings
        self._statistics = statistics
        self._router = router
        self._times_s: defaultdict[bytes, float] = defaultdict(float)
        self._settled_calls: Counter[bytes] = Counter()
        """The calls that `_times_s` covers."""
        self._seen: dict[Histogram, tuple[int, float]] = {}
        """The count and the sum of each histogram at the last estimate."""
        self._due_s = 0.0

    def tick(self, now_s: float) -> None:
        """Estimate once a second, so that a slow second counts for the commands that it had."""
        if now_s >= self._due_s:
            self._due_s = now_s + SETTLE_S
            self._settle()

    def measure(self) -> dict[bytes, float]:
        """Return the seconds by command, up to now."""
        self._settle()
        return dict(self._times_s)

    def reset(self) -> None:
        """Forget the times. The calls have to be reset too."""
        self._settle()
        self._times_s.clear()
        self._settled_calls.clear()

    def _settle(self) -> None:
        """Add the time of the calls since the last estimate.

        If a histogram has no new answer, the calls of its kind are still waiting, and are added
        later.
        """
        means_s = self._take_means_s()
        if not means_s:
            return
        executed = self._statistics.command_calls - self._statistics.rejected_calls
        for name, calls in (executed - self._settled_calls).items():
            if (kind := _kind_of(name)) in means_s:
                self._times_s[name] += calls * means_s[kind]
                self._settled_calls[name] += calls

    def _take_means_s(self) -> dict[bytes, float]:
        """Return the mean latencies since the last call, by kind."""
        means_s = {}
        for kind, histogram in self._timings.of_clients(self._router.standalone).items():
            count_before, before_s = self._seen.get(histogram, (0, 0.0))
            count = sum(histogram.counts)
            sum_s = histogram.sum_s
            self._seen[histogram] = count, sum_s
            if count > count_before:
                means_s[kind] = (sum_s - before_s) / (count - count_before)
        return means_s


def _kind_of(name: bytes) -> bytes:
    """Return the histogram that stands for a command; b"" if the node answers it at once."""
    spec = ALL_COMMANDS.get(name)
    if spec is None or (spec.kind in (Kind.LOCAL, Kind.SUBSCRIBE) and name != b"EXEC"):
        return b""
    is_read = spec.kind is Kind.READ or (spec.kind is Kind.KEYSPACE and "write" not in spec.flags)
    return READ if is_read else WRITE
