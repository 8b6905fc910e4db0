"""The disk space of unfinished compactions, which comes back when they end."""

from collections import deque

BORROWED_S = 2.0  # for which a file that is being written or deleted may still count as free


class BorrowedSpace:
    """Estimates it, as RocksDB does not tell the size of the files that it is writing.

    A node's *share* is the free space, its log and the finished files of its store together.
    The node's writes do not change that sum. So what it lacks during a compaction is borrowed.
    """

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        """Of a compaction. The rest of a loss is that of other programs' files."""
        self._shares: deque[tuple[float, int]] = deque()
        """The times and sizes of the last shares without a compaction."""

    def on_idle(self, share_bytes: int, now_s: float) -> None:
        """Called with the share while no compaction runs. Its old files may still be there."""
        while self._shares and self._shares[0][0] <= now_s - BORROWED_S:
            self._shares.popleft()
        self._shares.append((now_s, share_bytes))

    def estimate(self, share_bytes: int) -> int:
        """Return how much is borrowed if the share has this size now."""
        idle_bytes = max((it for _, it in self._shares), default=0)
        return min(max(idle_bytes - share_bytes, 0), self._max_bytes)
