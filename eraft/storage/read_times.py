"""Detection of reads that wait for the disk, by their time and by the kernel's counters.

`RocksStore` times its reads, and reports them here. Once reads count as `slow`,
`eraft.node.disk.prefetching` lets threads fetch rows ahead of the event loop.
"""

from collections.abc import Callable

from eraft import limits

SLOW_READS_S = 0.004
"""The capacity of the bucket. Reads are `slow`, and prefetching begins, once the waits for the disk
that fast reads have not made up for reach this time."""


class ReadTimes:
    """A leaky bucket of the time for which reads from the database have waited for the disk.

    A read is *late* if it takes longer than a read from memory would. A late read counts only if
    `count_waits` has changed, because the process may merely have been paused. Each late read fills
    at most a quarter of the bucket, and fast reads drain it.

    Asking the kernel takes a system call. So while `alert` is false, the store never calls `begin`,
    and calls `add` only for a read that exceeds limits.FAST_READ_S. The first late read may thus be
    charged with an earlier wait of the thread, but no further read can be.
    """

    __slots__ = ("_waits", "alert", "clock", "count_waits", "late_s", "on_wait", "slow", "waited")

    def __init__(self, clock: Callable[[], float] = float) -> None:
        """`clock` returns seconds. By default it stands still, and no read is slow."""
        self.clock = clock
        self.count_waits: Callable[[], int] | None = None
        """Returns a counter of waits for the disk: see `eraft.net.disk_waits`. Without it, as in a
        simulation, every late read counts as a wait."""
        self._waits = 0
        self.alert = False
        """Whether reads are `slow`, or the bucket is not empty."""
        self.slow = False
        """Whether the bucket has been full since the last `reset`."""
        self.waited = False
        """Set by each late read while reads are `slow`. The replica then stops applying entries for
        this turn."""
        self.on_wait: Callable[[], object] = bool
        """Called after each such read. The default, `bool`, does nothing."""
        self.late_s = 0.0
        """The level of the bucket."""

    def begin(self) -> None:
        """Called before a read, which is not to be charged with the waits so far."""
        self._has_waited()

    def add(self, duration_s: float, size_bytes: int) -> None:
        """Count a read that took this long for a row of this size."""
        late_s = duration_s - limits.FAST_READ_S - size_bytes / limits.FAST_READ_BYTES_PER_S
        if late_s > 0 and not self._has_waited():
            # The process was only paused, so the read drains the bucket as the fastest one would.
            late_s = -limits.FAST_READ_S
        self.late_s = max(self.late_s + min(late_s, SLOW_READS_S / 4), 0.0)
        self.alert = self.slow or self.late_s > 0
        if late_s > 0 and (self.slow or self.late_s >= SLOW_READS_S):
            self.slow = self.waited = True
            self.on_wait()

    def _has_waited(self) -> bool:
        """Return whether the thread has waited for the disk since the last call."""
        if self.count_waits is None:
            return True
        before, self._waits = self._waits, self.count_waits()
        return self._waits != before

    def reset(self) -> None:
        """Empty the bucket, so that reads count as fast again."""
        self.alert = self.slow = self.waited = False
        self.late_s = 0.0
