"""The load of buckets: commands that the leader of their group has executed lately.

The leader reports each entry that it proposes, and each group of reads that it serves. The counts
are samples, by ranges of buckets. The node's status (`monitoring/node_status.py`) shows them as
rates per hour, and a move uses `total` to see how busy its groups are.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from eraft import limits
from eraft._impl import connection_input, hashing
from eraft.types import BUCKETS

# The counts cover the present period and the one before. A period lasts at least this long.
PERIOD_S: Final = 60.0

_HEAD_BYTES = 512
"""The first key of an entry has to end within this many bytes, or the entry is not counted."""
_TIMESTAMP_BYTES = 8
_NAME_BYTES = 24
"""The name of the first command begins before this offset, and its first argument behind it."""
_BUCKET = 5
"""The offset of the bucket's two bytes in the key of a DATA row."""
_RANGE_BUCKETS = BUCKETS // limits.LOAD_RANGES


class Loads:
    """The commands of a group's leader, counted in ranges of buckets of equal length.

    Of the commands that are executed together, only the first is looked at. Its bucket gets the
    count of them all, so that the others cost nothing.
    """

    def __init__(self, now_s: float) -> None:
        self.total = 0
        """All commands so far."""
        self._began_s = now_s
        self._counts = [0] * limits.LOAD_RANGES
        """The commands since `_began_s`, by range."""
        self._older = [0] * limits.LOAD_RANGES
        """The commands in the period before, which lasted `_older_s`."""
        self._older_s = 0.0

    def on_entry(self, payload: bytes, count: int, now_s: float) -> None:
        """Called with a new entry and the number of its commands.

        The payload is the entry's timestamp, followed by its commands in RESP.
        """
        # Skip an entry that begins with an internal command, whose name starts with `_`. This loop
        # is faster than `find`, which is slow to parse its arguments.
        for offset in range(_TIMESTAMP_BYTES, _NAME_BYTES):
            if payload.startswith(b"\n_", offset):
                return
        # The lines of RESP are: the count, the name's length, the name, the key's length, the key.
        lines = payload[_TIMESTAMP_BYTES:_HEAD_BYTES].split(b"\r\n", 5)
        if len(lines) == 6:
            self.add(hashing.bucket_of(lines[4]), count, now_s)

    def on_reads(self, reads: Sequence[object], now_s: float) -> None:
        """Called with reads that are served together."""
        first = reads[0] if reads else None
        # A `PendingRead` stands for `count` fast-path reads, and has the keys of their rows.
        if isinstance(first, connection_input.PendingRead):
            row_key = first.keys[0]
            self.add(row_key[_BUCKET] << 8 | row_key[_BUCKET + 1], len(reads) * first.count, now_s)
        elif (bucket := getattr(first, "bucket", -1)) >= 0:  # a slow-path read of keys
            self.add(bucket, len(reads), now_s)

    def add(self, bucket: int, count: int, now_s: float) -> None:
        """Count commands that were executed together, of which one was on this bucket."""
        if now_s - self._began_s >= PERIOD_S:
            self._older = self._counts
            self._older_s = now_s - self._began_s
            self._counts = [0] * limits.LOAD_RANGES
            self._began_s = now_s
        self._counts[bucket // _RANGE_BUCKETS] += count
        self.total += count

    def measured_s(self, now_s: float) -> float:
        """Return how long ago the first command was that still counts."""
        return now_s - self._began_s + self._older_s

    def per_hour(self, now_s: float) -> list[int]:
        """Return the commands per hour for each range of buckets."""
        hours = max(self.measured_s(now_s), 1.0) / 3600
        return [
            round((new + old) / hours) for new, old in zip(self._counts, self._older, strict=True)
        ]
