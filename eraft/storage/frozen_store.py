"""A read-only view of a state store as of one moment, for reads that take many turns.

`frozen` of a store returns the view, and `ReplicaRows.frozen` puts a copy of the overlay on top of
it. So a long read sees the same rows throughout, while the replica goes on applying entries.
"""

from collections.abc import Callable, Sequence

from eraft import limits
from eraft.errors import StorageError
from eraft.storage.cache import Head, first_rows, head_of

STORE_READ_WORK_BYTES = 16 * limits.KIB
"""The work that one read counts against the turn's budget, in addition to the size of its row."""


class FrozenStore:
    """Takes the place of the store in reads of single rows.

    These reads bypass the row cache, which holds the present rows for all other reads.
    """

    def __init__(self, read: Callable[[bytes], bytes | None]) -> None:
        self.cached: dict[bytes, bytes | None] = {}
        """The row cache, which an overlay expects of its store. Here it is always empty."""
        self.copied_bytes = 0
        """The work of all reads so far. The overlay adds it to its `work_bytes`."""
        self._read: Callable[[bytes], bytes | None] | None = read

    def get(self, key: bytes) -> bytes | None:
        """Return the row at `key`, None if there is none."""
        if self._read is None:
            raise StorageError("the snapshot is closed")
        row = self._read(key)
        self.copied_bytes += STORE_READ_WORK_BYTES + len(row or b"")
        return row

    def head(self, key: bytes) -> Head | None:
        """Return the head of the row at `key`, None if there is none."""
        row = self.get(key)
        return None if row is None else head_of(row)

    def get_many(self, keys: Sequence[bytes]) -> list[bytes | None]:
        """Return the rows of the first keys; see `RocksStore.get_many`."""
        return first_rows(keys, self.get)

    def close(self) -> None:
        """Release the snapshot."""
        self._read = None
