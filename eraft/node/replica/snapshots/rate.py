"""A rate limiter for the bytes that snapshots, moves and the archive send."""


class Rate:
    """A token bucket of bytes. It begins empty, and is full after `burst_s`.

    A sender may spend more than the bucket holds. It then waits until the debt is paid off.
    """

    def __init__(self, bytes_per_s: int, burst_s: float, now_s: float) -> None:
        self._bytes_per_s = bytes_per_s
        self._max_bytes = bytes_per_s * burst_s
        self._left_bytes = 0.0
        self._at_s = now_s

    def allows(self, now_s: float) -> bool:
        """Whether more bytes may be sent now."""
        earned_bytes = (now_s - self._at_s) * self._bytes_per_s
        self._left_bytes = min(self._left_bytes + earned_bytes, self._max_bytes)
        self._at_s = now_s
        return self._left_bytes > 0

    def spend(self, size_bytes: int) -> None:
        """Count bytes that were sent."""
        self._left_bytes -= size_bytes
