"""Detection of reads that wait for the disk, by the time that they take."""

from collections.abc import Callable

from eraft import limits

SLOW_READS_S = 0.004  # of waits for the disk that fast reads have not made up for: prefetch


class ReadTimes:
    """A leaky bucket of the time by which reads from the database were slower than from memory.

    One late read proves nothing, as the process may have been preempted. So each read adds only a
    part of the bucket, and fast ones drain it.
    """

    __slots__ = ("clock", "late_s", "on_wait", "slow", "waited")

    def __init__(self, clock: Callable[[], float] = float) -> None:
        """`clock` returns seconds. By default it stands still, and no read is slow."""
        self.clock = clock
        self.slow = False
        """Whether the bucket has been full since the last `reset`."""
        self.waited = False
        """Set by each late read while reads are `slow`; it ends the applying of a turn."""
        self.on_wait: Callable[[], object] = bool
        """Called after each such read."""
        self.late_s = 0.0
        """The level of the bucket. At 0, reads within limits.FAST_READ_S need not be added."""

    def add(self, duration_s: float, size_bytes: int) -> None:
        """Count a read that took this long for a row of this size."""
        late_s = duration_s - limits.FAST_READ_S - size_bytes / limits.FAST_READ_BYTES_PER_S
        self.late_s = max(self.late_s + min(late_s, SLOW_READS_S / 4), 0.0)
        if late_s > 0 and (self.slow or self.late_s >= SLOW_READS_S):
            self.slow = self.waited = True
            self.on_wait()

    def reset(self) -> None:
        """Take reads for fast again."""
        self.slow = self.waited = False
        self.late_s = 0.0
