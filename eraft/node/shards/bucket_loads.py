"""The load of buckets: commands that the leader of their group has executed lately."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from eraft import limits
from eraft._impl import connection_input, hashing
from eraft.types import BUCKETS

PERIOD_S: Final = 60.0

_HEAD_BYTES = 512
"""Where the first key of an entry is looked for; an entry with a longer one is not counted."""
_TIMESTAMP_BYTES = 8
_NAME_BYTES = 24
"""The name of the first command begins before this offset, and its first argument behind it."""
_BUCKET = 5
"""Where the key of a DATA row has its bucket."""
_RANGE_BUCKETS = BUCKETS // limits.LOAD_RANGES


class Loads:
    """The commands of a group's leader, over ranges of buckets of equal length.

    Of the commands that are executed together only the first is looked at. It stands for all of
    them, so that the others cost nothing.
    """

    def __init__(self, now_s: float) -> None:
        self.total = 0
        """All commands so far."""
        self._began_s = now_s
        self._counts = [0] * limits.LOAD_RANGES
        """Since `_began_s`, which is less than two periods ago."""
        self._older = [0] * limits.LOAD_RANGES
        """In the period before that."""
        self._older_s = 0.0

    def on_entry(self, payload: bytes, count: int, now_s: float) -> None:
        """Called with a new entry and the number of its commands."""
        for offset in range(_TIMESTAMP_BYTES, _NAME_BYTES):  # `find` parses its arguments slowly
            if payload.startswith(b"\n_", offset):
                return  # one of the group's own commands
        lines = payload[_TIMESTAMP_BYTES:_HEAD_BYTES].split(b"\r\n", 5)
        if len(lines) == 6:
            self.add(hashing.bucket_of(lines[4]), count, now_s)

    def on_reads(self, reads: Sequence[object], now_s: float) -> None:
        """Called with reads that are served together."""
        first = reads[0] if reads else None
        if isinstance(first, connection_input.PendingRead):
            row_key = first.keys[0]
            self.add(row_key[_BUCKET] << 8 | row_key[_BUCKET + 1], len(reads) * first.count, now_s)
        elif (bucket := getattr(first, "bucket", -1)) >= 0:  # a slow-path read of keys
            self.add(bucket, len(reads), now_s)

    def add(self, bucket: int, count: int, now_s: float) -> None:
        """Count commands that were executed together, of which one was on this bucket."""
        if now_s - self._began_s >= PERIOD_S:
            self._older, self._older_s = self._counts, now_s - self._began_s
            self._counts, self._began_s = [0] * limits.LOAD_RANGES, now_s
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
