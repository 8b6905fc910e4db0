"""An index in memory of the keys that a replica has, with their expiry times.

It tells a SET with a TTL the old expiry time of its key, and how many keys there are, without
a read of the store.
"""

from collections import defaultdict
from operator import countOf

from eraft.databases import BY_BUCKET
from eraft.types import BUCKETS

__all__ = ["KeyIndex"]


_HEADER_BYTES = 2 + 4
"""Bucket and hash, which stand between the prefix and a client's key."""


class KeyIndex:
    """The keys of a replica's DATA rows, by bucket, as far as `cursor`.

    After a start the index is empty. Rows are added to it in the order of their keys, and the
    cursor is moved before that.
    """

    def __init__(self, prefix: bytes) -> None:
        """Make an empty index; the keys of DATA rows begin with `prefix`."""
        self.prefix = prefix
        self.cursor: bytes | None = prefix
        """The index covers only the keys below this one. None once it covers all."""
        self.absent: dict[bytes, int] = {}
        """For each watched key that was missing: a log index since which it has not been deleted.
        The row keys here are cut off behind their hash. See `eraft.shardkv.watching`."""
        self._buckets: defaultdict[int, dict[bytes, int]] = defaultdict(dict)
        """By bucket: the expiry time of each key, 0 for none."""
        self._paged: set[bytes] = set()

    def put(self, key: bytes, expiry_ms: int, paged: bool = False) -> None:
        """Record that there is a row at the full key, with this expiry time, 0 for none.

        A `paged` row is the root of a tree that has other rows.
        """
        if self._knows(key):
            self._bucket(key)[key] = expiry_ms
            if paged:
                self._paged.add(key)
            else:
                self._paged.discard(key)

    def remove(self, key: bytes) -> None:
        """Record that there is no row at the full key."""
        self.absent.pop(key[: len(self.prefix) + _HEADER_BYTES], None)
        if self._knows(key):
            self._bucket(key).pop(key, None)
            self._paged.discard(key)

    def may_be_paged(self, key: bytes) -> bool:
        """Return False if it is known that there is no paged row at the full key."""
        return key in self._paged or not self._knows(key)

    def lacks(self, key: bytes) -> bool:
        """Return whether it is known that there is no row at the full key."""
        return self._knows(key) and key not in self._bucket(key)

    def expiry_ms(self, key: bytes) -> int:
        """Return the expiry time of a row, 0 if it has none or does not exist, -1 if unknown."""
        return self._bucket(key).get(key, 0) if self._knows(key) else -1

    def drop(self, start: bytes, end: bytes) -> None:
        """Forget the buckets whose rows were deleted as the range start <= key < end.

        Ranges of rows of another kind do not matter.
        """
        if start.startswith(self.prefix):
            for key in [key for key in self.absent if start <= key < end]:
                del self.absent[key]
            for bucket in range(self._first(start), self._first(end)):
                self._paged.difference_update(self._buckets.pop(bucket, ()))

    @property
    def expiring(self) -> int:
        """Number of keys with an expiry time, passed ones included."""
        return sum(sum(map(bool, expiries.values())) for expiries in self._buckets.values())

    def sizes(self, bucket: int) -> tuple[int, int]:
        """Return how many keys a database has, and how many of them expire; due ones count."""
        if bucket not in BY_BUCKET:
            raise ValueError(f"bucket {bucket} is not that of a database")
        expiries = self._buckets[bucket].values()
        return len(expiries), len(expiries) - countOf(expiries, 0)

    def count(self, wanted: bytes | bytearray | memoryview, clock_ms: int) -> int:
        """Return how many keys are not due at this time.

        `wanted` has a byte for each bucket, 1 for those that count.
        """
        if len(wanted) != BUCKETS:
            raise ValueError(
                f"wanted has {len(wanted)} bytes, not one for each of {BUCKETS} buckets"
            )
        return sum(
            not 0 < expiry_ms <= clock_ms
            for bucket, expiries in self._buckets.items()
            if wanted[bucket] == 1
            for expiry_ms in expiries.values()
        )

    def _knows(self, key: bytes) -> bool:
        return self.cursor is None or key < self.cursor

    def _bucket(self, key: bytes) -> dict[bytes, int]:
        pos = len(self.prefix)
        if not key.startswith(self.prefix) or len(key) < pos + _HEADER_BYTES:
            raise ValueError(f"{key[:40]!r} is not the key of a DATA row")
        return self._buckets[int.from_bytes(key[pos : pos + 2], "big")]

    def _first(self, limit: bytes) -> int:
        """Convert the start or the end of a range of row keys into the number of a bucket."""
        pos = len(self.prefix)
        if not limit.startswith(self.prefix):
            return BUCKETS
        return min(int.from_bytes(limit[pos : pos + 2], "big"), BUCKETS)
