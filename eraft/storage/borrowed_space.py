"""Estimate of the disk space that unfinished compactions have borrowed.

A compaction writes its new files before it deletes the old ones, so the free space drops for a
while. The node should not refuse writes because of that. So `eraft.net.disk_work` adds this
estimate to the free space that it measures.
"""

from collections import deque

BORROWED_S = 2.0
"""The time for which samples are kept, counted back from the last one that was taken while no
compaction ran. A file that is being written or deleted can distort a sample, so the estimate starts
from the largest of them."""


class BorrowedSpace:
    """Estimates the borrowed space, as RocksDB does not tell the size of its unfinished files.

    A node's *share* is the sum of the free space, its log and the finished files of its store. The
    node's ordinary writes do not change that sum. So if the share shrinks during a compaction, the
    compaction has borrowed the difference.
    """

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        """The most that a compaction can borrow. Any further loss is due to other programs."""
        self._shares: deque[tuple[float, int]] = deque()
        """The last shares that were measured while no compaction ran, each with its time."""

    def on_idle(self, share_bytes: int, now_s: float) -> None:
        """Record a share that was measured while no compaction ran."""
        while self._shares and self._shares[0][0] <= now_s - BORROWED_S:
            self._shares.popleft()
        self._shares.append((now_s, share_bytes))

    def estimate(self, share_bytes: int) -> int:
        """Return how much is borrowed if the share has this size now."""
        idle_bytes = max((it for _, it in self._shares), default=0)
        return min(max(idle_bytes - share_bytes, 0), self._max_bytes)
