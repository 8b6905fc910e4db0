"""The load and latency of the cluster in the last hour, for the console's charts.

`Watch` adds the reports of all nodes once a second. The history sums the seconds of each interval
up in one `Point`.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from math import ceil
from typing import NamedTuple

from eraft import limits
from eraft.node.monitoring.node_reports import Report
from eraft.node.peers.node_load import NONE, Latencies, LoadStats, percentile_us


class Point(NamedTuple):
    """The cluster in an interval of limits.HISTORY_POINT_S.

    Times are in microseconds, and are 0 if nothing was measured.
    """

    commands_per_s: int = 0
    """The mean of all seconds."""
    peak_per_s: int = 0
    """Commands in the busiest second."""
    read_p50_us: int = 0
    read_p99_us: int = 0
    """The highest 99th percentile of any second. The other `p99` fields are computed alike."""
    write_p50_us: int = 0
    write_p99_us: int = 0
    sync_p50_us: int = 0
    sync_p99_us: int = 0
    write_us: int = 0
    """The highest mean write latency of any node in any second. `sync_us` is computed alike."""
    sync_us: int = 0
    unserved: int = 0
    """The largest number of buckets that nobody served."""
    seen: bool = True
    """False for an interval in which this node has recorded nothing, because it stood still."""


class NodeSecond(NamedTuple):
    """The load statistics and reports of a node since the last second."""

    stats: LoadStats
    reports: list[Report]
    """Usually one report. The list is empty for a node whose release sends none."""


def _sum(found: Iterable[Latencies]) -> Latencies:
    """Add latency histograms up, counter by counter."""
    columns = zip(*found, strict=True)
    return Latencies(*(tuple(map(sum, zip(*column, strict=True))) for column in columns))


class History:
    """The last limits.HISTORY_POINTS intervals, the newest last, and the one that is under way."""

    def __init__(self, now_s: float) -> None:
        self.points: deque[Point] = deque(maxlen=limits.HISTORY_POINTS)
        self.began_s = now_s
        """When the current interval began."""
        self.current = Point()
        """The interval that is under way, as far as it is known."""
        self._commands = 0
        self._seconds = 0
        self._latencies = Latencies()

    def add(self, now_s: float, nodes: Iterable[NodeSecond], unserved: int) -> int:
        """Add the second that ends now. Return how many intervals have ended before that second."""
        ended = self._end_intervals(now_s)
        nodes = list(nodes)
        stats = [node.stats for node in nodes]
        # The load statistics stand in for the report of a node that has sent none.
        commands = sum(
            max((report.commands_per_s for report in node.reports), default=0)
            or node.stats.commands_per_s
            for node in nodes
        )
        told = [report.latencies for node in nodes for report in node.reports]
        second = _sum([Latencies(), *(latencies for latencies in told if latencies is not None)])
        self._latencies = _sum([self._latencies, second])
        self._commands += commands
        self._seconds += 1
        before = self.current
        reads, writes, syncs = (percentile_us(counts, 0.99) for counts in second)
        self.current = Point(
            self._commands // self._seconds,
            max(before.peak_per_s, commands),
            percentile_us(self._latencies.reads, 0.5),
            max(before.read_p99_us, reads),
            percentile_us(self._latencies.writes, 0.5),
            max(before.write_p99_us, writes),
            percentile_us(self._latencies.syncs, 0.5),
            max(before.sync_p99_us, syncs),
            max([before.write_us, *(it.write_us for it in stats)]),
            max([before.sync_us, *(it.sync_us for it in stats)]),
            max(before.unserved, unserved),
        )
        return ended

    def _end_intervals(self, now_s: float) -> int:
        """Keep the intervals that have ended, even empty ones, and return their number."""
        # A second that ends exactly with an interval still belongs to that interval.
        passed = ceil((now_s - self.began_s) / limits.HISTORY_POINT_S) - 1
        if passed <= 0:
            return 0
        self.points.append(self.current if self._seconds else Point(seen=False))
        gaps = min(passed - 1, limits.HISTORY_POINTS)
        self.points.extend([Point(seen=False)] * gaps)
        self.began_s += passed * limits.HISTORY_POINT_S
        self.current = Point()
        self._commands = 0
        self._seconds = 0
        self._latencies = Latencies(NONE, NONE, NONE)
        return passed
