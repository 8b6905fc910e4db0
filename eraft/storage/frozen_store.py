"""The rows of a state store as of one moment, for reads that take many turns."""

from collections.abc import Callable, Sequence

from eraft import limits
from eraft.errors import StorageError
from eraft.storage.cache import Head, first_rows, head_of

STORE_READ_WORK_BYTES = 16 * limits.KIB  # of a read that bypasses the row cache, without its row


class FrozenStore:
    """Stands for the store in reads of single rows. They bypass the cache, which others need."""

    def __init__(self, read: Callable[[bytes], bytes | None]) -> None:
        self.cached: dict[bytes, bytes | None] = {}
        self.copied_bytes = 0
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
