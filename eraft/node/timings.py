# cython: nonecheck=False
"""Latency histograms for `/metrics`, and the SLOWLOG.

The node's `Turn` holds one `Timings`, to which the parts of the node add their durations.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from itertools import islice
from typing import Final, NamedTuple
from weakref import WeakSet

from eraft import limits

READ: Final = b"read"
WRITE: Final = b"write"
# The upper bounds of the buckets of each histogram.
BOUNDS_S: Final = (
    *(0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1),
    *(0.25, 0.5, 1.0, 2.5, 5.0),
)
_bounds_s = BOUNDS_S  # timings.pxd makes this copy a C array
_last = len(BOUNDS_S)


class Histogram:
    """Counts durations since the start; the last bucket is for those above all `BOUNDS_S`."""

    __slots__ = ("counts", "sum_s")

    def __init__(self) -> None:
        self.counts = [0 for _ in range(_last + 1)]
        self.sum_s = 0.0

    def add(self, duration_s: float, count: int = 1) -> None:
        """Count a duration, as often as it has occurred."""
        bucket = 0
        while bucket < _last and duration_s > _bounds_s[bucket]:
            bucket += 1
        self.counts[bucket] += count
        self.sum_s += duration_s * count


class SlowCommand(NamedTuple):
    """A command that took at least `Turn.slow_s` until it was answered."""

    number: int
    unix_s: int
    duration_us: int
    args: list[bytes]
    addr: bytes
    name: bytes
    """The client's name, from CLIENT SETNAME."""


class SlowLog:
    """The last slow commands of this node's clients."""

    def __init__(self) -> None:
        self.found: deque[SlowCommand] = deque(maxlen=limits.SLOW_COMMANDS)
        """The slow commands, the newest first."""
        self.flushes: WeakSet[object] = WeakSet()
        """The waiters of FLUSHALL that are logged already. Each waits for several groups, and must
        appear only once.
        """
        self._count = 0

    @property
    def room(self) -> int:
        """The max number of commands in the SLOWLOG."""
        return self.found.maxlen or 0

    def keep(self, count: int) -> None:
        """Keep the last `count` slow commands from now on."""
        self.found = deque(islice(self.found, count), maxlen=count)

    def add(
        self, wall_ms: int, duration_s: float, args: Sequence[bytes], addr: str, name: bytes
    ) -> None:
        """Note a slow command, with as much of its arguments as Redis would."""
        shown = [arg[: limits.SLOW_ARG_BYTES] for arg in args[: limits.SLOW_ARGS]]
        duration_us = int(duration_s * 1e6)
        found = SlowCommand(self._count, wall_ms // 1000, duration_us, shown, addr.encode(), name)
        self.found.appendleft(found)
        self._count += 1


class Timings:
    """The histograms of a node.

    The commands of clients are not timed one by one. All commands that share an entry or a read
    index are counted with the duration of one of them.
    """

    def __init__(self) -> None:
        self.writes = Histogram()
        """The time of writes, from the proposal of their entry until they are answered."""
        self.reads = Histogram()
        """The time of reads, from their arrival until they are answered."""
        self.front_writes = Histogram()
        """The time of the writes of this node's own clients in standalone mode, from the start of
        their relayed batch until its answer.
        """
        self.front_reads = Histogram()
        """The same for reads, including those that the node serves without the relay."""
        self.commits = Histogram()
        """From the proposal of an entry until the leader applies it."""
        self.applies = Histogram()
        """The second half of a turn in which entries were applied or reads served."""
        self.log_syncs = Histogram()
        """From the submission of a record to the log writer until the node knows it is durable."""
        self.slow = SlowLog()

    def of_clients(self, standalone: bool) -> dict[bytes, Histogram]:
        """Return the histograms of this node's own clients, by the kind of command.

        In standalone mode, `reads` and `writes` cannot serve for this: they count the relayed
        batches of all fronts.
        """
        if standalone:
            return {READ: self.front_reads, WRITE: self.front_writes}
        return {READ: self.reads, WRITE: self.writes}
