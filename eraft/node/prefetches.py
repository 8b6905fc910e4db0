"""Requests to prefetch rows, so that the event loop does not wait for the disk.

A client's read (`shards/shard_base.py`) or a committed entry (`shards/lookahead.py`) makes a
`Prefetch` of its *cold* rows, which are neither in the overlay nor in the row cache.
`disk/prefetching.py` divides the rows into batches, and the shell's threads read them. That brings
their blocks into the caches of RocksDB and of the kernel.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

from eraft.storage.replica_rows import ReplicaRows


class Prefetch:
    """The rows for one read or entry. `on_done` is called once all of them are prefetched.

    Once `is_wanted` returns False, the remaining rows are dropped, and nothing is called.
    """

    __slots__ = ("is_wanted", "keys", "left", "on_done", "rows")

    def __init__(
        self,
        rows: ReplicaRows,
        keys: list[bytes],
        is_wanted: Callable[[], bool],
        on_done: Callable[[], None],
    ) -> None:
        self.rows = rows
        self.keys = deque(dict.fromkeys(keys))
        """The keys that are in no batch yet."""
        self.left = len(self.keys)
        """The number of rows that are not prefetched yet."""
        self.is_wanted = is_wanted
        self.on_done = on_done


@dataclass(slots=True)
class PrefetchBatch:
    """The rows that a thread reads in one call, each with the prefetch that wants it."""

    keys: list[bytes] = field(default_factory=list)
    prefetches: list[Prefetch] = field(default_factory=list)
    full: bool = False
    """Whether the batch takes no further rows."""


def cold_keys(rows: ReplicaRows, keys: list[bytes]) -> list[bytes]:
    """Return the keys whose rows may have to be read from the disk."""
    unwritten = rows.rows
    cached = rows.store.cached
    return [key for key in keys if key not in cached and key not in unwritten]
