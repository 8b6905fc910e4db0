"""The write set of the next entry: its changes to the rows, while the leader still makes it."""

from collections.abc import Sequence
from typing import cast

from eraft._impl import fast_calls
from eraft.shardkv.types.keyspace import Data
from eraft.shardkv.types.value_types import extent_of
from eraft.storage.cache import Head
from eraft.storage.replica_rows import ReplicaRows, StateStore


class WriteSet(Data):
    """The keys as commands of the next entry see and change them."""

    __slots__ = ("expired_ms", "fast", "large")

    def __init__(self, rows: ReplicaRows, fast: fast_calls.FastCalls) -> None:
        super().__init__(rows)
        self.fast = fast
        """Executes fast-path commands on the same rows."""
        self.large = rows.large
        """The row keys of the large values that were written here."""
        self.expired_ms = 0
        """The latest expiry time of a key that a command has found expired."""

    def size_of(self, row_key: bytes) -> int:
        """Return the size of a value that exists, as `cost.SizeOf` does."""
        return extent_of(self._known(row_key)).size_bytes

    def _lives(self, expiry_ms: int) -> bool:
        if expiry_ms == 0 or expiry_ms > self.clock_ms:
            return True
        self.expired_ms = max(self.expired_ms, expiry_ms)
        return False


class _Beneath:
    """The present rows, in the place of a store. Nothing is written to it."""

    def __init__(self, rows: ReplicaRows) -> None:
        self._rows = rows
        self.get = rows.get
        self.cached = rows.rows

    @property
    def copied_bytes(self) -> int:
        return self._rows.work_bytes

    def head(self, key: bytes) -> Head | None:
        return self._rows.head(key)

    def get_many(self, keys: Sequence[bytes]) -> list[bytes | None]:
        return self._rows.get_many(keys)


def new_write_set(rows: ReplicaRows, index: int, clock_ms: int) -> WriteSet:
    """Return the write set of the entry at `index`.

    The changes are in memory, and lost with the write set. They are right if all earlier entries
    are applied, and if the entry has the commands that were executed on the write set, from its
    beginning.
    """
    above = ReplicaRows(cast(StateStore, _Beneath(rows)), rows.generation)
    above.late_expiries = rows.late_expiries
    above.has_pages = True
    above.key_index.cursor = None  # `fast` lets it know the keys that it uses
    above.key_index.absent = rows.key_index.absent  # a deletion on the write set counts at once
    data = WriteSet(above, fast_calls.FastCalls(above, rows, index, clock_ms))
    data.begin(index, clock_ms)
    return data
