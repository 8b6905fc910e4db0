"""A node's load: its rate of commands, its latencies, its memory and its free disk space.

`LoadMeter` computes the statistics of the last second from the node's running totals. The node
sends them with its announcements, and `node/monitoring/` shows them to operators.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Annotated, NamedTuple

from eraft import limits, schema
from eraft.errors import ProtocolError
from eraft.node.timings import BOUNDS_S, Histogram
from eraft.node.turn import Turn


class LoadStats(NamedTuple):
    """The load of a node; the first three numbers are means of the last second."""

    commands_per_s: int = 0
    write_us: int = 0
    """The time until writes were answered, 0 without writes."""
    sync_us: int = 0
    """The time until records of the log were durable."""
    memory_bytes: int = 0
    free_bytes: int = 0


UNKNOWN = LoadStats()

Counts = tuple[int, ...]
"""A histogram: the counts by `timings.BOUNDS_S`, then the count of longer times."""
NONE: Counts = (0,) * (len(BOUNDS_S) + 1)


def _read_counts(value: object, where: str) -> Counts:
    found = schema.array(schema.whole(0, schema.U63), len(NONE))(value, where)
    if len(found) != len(NONE):
        raise ProtocolError(f"{where}: {len(found)} elements, not {len(NONE)}")
    return found


_Counts = Annotated[Counts, _read_counts]


class Latencies(NamedTuple):
    """The times of commands and of records of the log in one second."""

    reads: _Counts = NONE
    writes: _Counts = NONE
    syncs: _Counts = NONE


LATENCIES = schema.Codec(Latencies)


def percentile_us(counts: Sequence[int], share: float) -> int:
    """Return a percentile of a histogram in microseconds, or 0 if the histogram is empty.

    `share` is between 0 and 1. Within a bucket, the times count as evenly spread, as in Prometheus.
    """
    wanted = share * sum(counts)
    if not wanted:
        return 0
    lower_s = 0.0
    for count, upper_s in zip(counts, BOUNDS_S, strict=False):
        if count >= wanted:
            return round((lower_s + (upper_s - lower_s) * wanted / count) * 1e6)
        wanted -= count
        lower_s = upper_s
    return round(lower_s * 1e6)


class LoadMeter:
    """The meter of this node's load."""

    def __init__(self, turn: Turn, commands: Callable[[], int]) -> None:
        """`commands` returns the number of commands that clients have sent since the start."""
        self.stats = UNKNOWN
        """The statistics of the last second."""
        self.latencies = Latencies()
        """The latency histograms of the last second."""
        self.measured_s = turn.now_s
        """When that second ended."""
        self.informed_s = turn.now_s
        """The time until which this node's view of the others may be outdated. After its process
        has stood still, the node first reads the old messages that arrived meanwhile.
        """
        self._turn = turn
        self._commands = commands
        self._seen = self._totals()

    def measure(self, memory_bytes: int, free_bytes: int) -> LoadStats:
        """Return the statistics for the next announcement; they change once a second."""
        duration_s = self._turn.now_s - self.measured_s
        if duration_s < limits.LEADS_INTERVAL_S:
            return self.stats
        if duration_s > limits.LEAD_STALE_S:
            # Such a long gap between two measurements means that this process has stood still.
            self.informed_s = self._turn.now_s + limits.LEAD_STALE_S
        commands, sums_s, counts = self._seen
        self._seen = self._totals()
        now_commands, now_sums_s, now_counts = self._seen
        self.measured_s = self._turn.now_s
        self.latencies = Latencies(
            *(
                tuple(new - old for new, old in zip(now, before, strict=True))
                for now, before in zip(now_counts, counts, strict=True)
            )
        )
        writes_s, syncs_s = (now - before for now, before in zip(now_sums_s, sums_s, strict=True))
        self.stats = LoadStats(
            max(int((now_commands - commands) / duration_s), 0),
            _mean_us(writes_s, self.latencies.writes),
            _mean_us(syncs_s, self.latencies.syncs),
            memory_bytes,
            free_bytes,
        )
        return self.stats

    def _totals(self) -> tuple[int, tuple[float, ...], tuple[Counts, ...]]:
        """Return the totals since the start: commands, sums of latencies, and histograms."""
        timings = self._turn.timings
        histograms: tuple[Histogram, ...] = (timings.reads, timings.writes, timings.log_syncs)
        return (
            self._commands(),
            (timings.writes.sum_s, timings.log_syncs.sum_s),
            tuple(tuple(histogram.counts) for histogram in histograms),
        )


def _mean_us(sum_s: float, counts: Counts) -> int:
    count = sum(counts)
    return int(sum_s / count * 1e6) if count > 0 else 0
