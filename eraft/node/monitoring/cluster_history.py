"""Load and latency of the cluster in the last hour: each point sums up all of its seconds."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from math import ceil
from typing import NamedTuple

from eraft import limits
from eraft.node.monitoring.node_reports import Report
from eraft.node.peers.node_load import NONE, Latencies, LoadStats, percentile_us


class Point(NamedTuple):
    """The cluster in an interval of limits.HISTORY_POINT_S. All times are in us, 0 without any."""

    commands_per_s: int = 0
    """The mean of all seconds."""
    peak_per_s: int = 0
    """Commands in the busiest second."""
    read_p50_us: int = 0
    read_p99_us: int = 0
    """The read latency of the slowest second, as in all 99th percentiles here."""
    write_p50_us: int = 0
    write_p99_us: int = 0
    sync_p50_us: int = 0
    sync_p99_us: int = 0
    write_us: int = 0
    """The largest mean of any node in any second, as is `sync_us`."""
    sync_us: int = 0
    unserved: int = 0
    """The largest number of buckets that nobody served."""
    seen: bool = True
    """False for an interval in which this node did not run, or not get on."""


class NodeSecond(NamedTuple):
    """The load statistics and reports of a node since the last second."""

    stats: LoadStats
    reports: list[Report]
    """Usually one, or none from nodes that do not tell."""


def _sum(found: Iterable[Latencies]) -> Latencies:
    columns = zip(*found, strict=True)
    return Latencies(*(tuple(map(sum, zip(*column, strict=True))) for column in columns))


class History:
    """The last limits.HISTORY_POINTS intervals, the newest last, and the one that is under way."""

    def __init__(self, now_s: float) -> None:
        self.points: deque[Point] = deque(maxlen=limits.HISTORY_POINTS)
        self.began_s = now_s
        """Begin of the interval under way."""
        self.current = Point()
        """The interval that is under way, as far as it is known."""
        self._commands = 0
        self._seconds = 0
        self._latencies = Latencies()

    def add(self, now_s: float, nodes: Iterable[NodeSecond], unserved: int) -> None:
        """Add the second that ends now, as the nodes have told it."""
        self._end_intervals(now_s)
        nodes = list(nodes)
        stats = [node.stats for node in nodes]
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

    def _end_intervals(self, now_s: float) -> None:
        """Keep the intervals that have ended, those without any second too."""
        passed = ceil((now_s - self.began_s) / limits.HISTORY_POINT_S) - 1
        if passed <= 0:
            return
        self.points.append(self.current if self._seconds else Point(seen=False))
        gaps = min(passed - 1, limits.HISTORY_POINTS)
        self.points.extend([Point(seen=False)] * gaps)
        self.began_s += passed * limits.HISTORY_POINT_S
        self.current, self._commands, self._seconds = Point(), 0, 0
        self._latencies = Latencies(NONE, NONE, NONE)
