"""A cache of recently read rows, above RocksDB.

RocksDB's own cache holds blocks of files, not what is still in its memory tables, and a call into
RocksDB costs twenty times as much as a lookup here. Rows that are only written are not cached:
followers, which serve no reads, need no memory for them.
"""

from collections import OrderedDict
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TypeVar

from eraft import limits
from eraft._pure.kv.row_codec import value_at

__all__ = ["RowCache"]


_T = TypeVar("_T")
_ENTRY_BYTES = 260
"""About what Python needs for a key and a row in addition to their bytes."""


@dataclass(slots=True)
class _Entry:
    row: bytes | None
    """The row, or only its header if it is large."""
    large_bytes: int
    """The size of a large row, 0 for any other."""
    checked: int
    """The value of `_deletions` when the key was last checked against the deleted ranges."""


class RowCache:
    """Maps keys to rows, or to None where the store has no row.

    Of rows with more than limits.CACHED_ROW_BYTES only the heads are kept. A full cache evicts in
    FIFO order: rows that are in use come back with their next read, and a hit costs nothing but a
    lookup.
    """

    def __init__(self, limit_bytes: int) -> None:
        self.size_bytes = 0
        """The memory that it takes, which grows with its rows up to the limit."""
        self.hits = 0
        self._limit_bytes = limit_bytes
        self._entries: OrderedDict[bytes, _Entry] = OrderedDict()
        self._ranges: list[tuple[bytes, bytes]] = []
        """The latest deleted ranges."""
        self._deletions = 0
        """The number of ranges that were ever deleted."""

    def __contains__(self, key: bytes) -> bool:
        """Return whether `get` knows the key; that does not count as a hit."""
        entry = self._find(key)
        return entry is not None and not entry.large_bytes

    def get(self, key: bytes, default: _T | None = None) -> bytes | _T | None:
        """Return the row, None if the store has none, `default` if that is not known."""
        entry = self._find(key)
        if entry is None or entry.large_bytes:
            return default
        self.hits += 1
        return entry.row

    def large_head(self, key: bytes) -> tuple[bytes, int] | None:
        """Return the header and the size of a row that is known to be large, otherwise None."""
        entry = self._find(key)
        if entry is None or entry.row is None or not entry.large_bytes:
            return None
        self.hits += 1
        return entry.row, entry.large_bytes

    def put(self, key: bytes, row: bytes | None) -> None:
        """Record what the store has at a key."""
        entry = _Entry(row, 0, self._deletions)
        if row is not None and len(row) > limits.CACHED_ROW_BYTES:
            entry.row = row[: value_at(row[0])]
            entry.large_bytes = len(row)
        if key in self._entries:
            self.size_bytes -= _size_bytes(key, self._entries[key])
        self._entries[key] = entry
        self.size_bytes += _size_bytes(key, entry)
        while self.size_bytes > self._limit_bytes:
            self.size_bytes -= _size_bytes(*self._entries.popitem(last=False))

    def update(self, rows: dict[bytes, bytes | None]) -> None:
        """Update the cached rows among these, which were just written to the store."""
        for key, row in rows.items():
            if key in self._entries and self._find(key) is not None:
                self.put(key, row)

    def delete(self, ranges: Sequence[tuple[bytes, bytes]]) -> None:
        """Forget the rows of ranges that were just deleted from the store.

        Searching the cache for them would take long. Instead, the next lookup of a row checks it
        against the ranges that were deleted meanwhile. If those are more than
        limits.CACHE_DELETED_RANGES, the row is dropped unchecked.
        """
        self._ranges = [*self._ranges, *ranges][-limits.CACHE_DELETED_RANGES :]
        self._deletions += len(ranges)

    def _find(self, key: bytes) -> _Entry | None:
        entry = self._entries.get(key)
        if entry is None or entry.checked == self._deletions:
            return entry
        unchecked = self._deletions - entry.checked
        if unchecked > len(self._ranges) or any(
            start <= key < end for start, end in self._ranges[-unchecked:]
        ):
            self.size_bytes -= _size_bytes(key, self._entries.pop(key))
            return None
        entry.checked = self._deletions
        return entry


def _size_bytes(key: bytes, entry: _Entry) -> int:
    return _ENTRY_BYTES + len(key) + len(entry.row or b"")
