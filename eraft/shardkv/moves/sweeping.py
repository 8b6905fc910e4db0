"""Removal of the expiry index entries of keys whose buckets have gone to another group.

The entries are ordered by expiry time, so no range deletion reaches those of a bucket. Every
replica deletes them by itself: they prove nothing, and the digest does not cover that.
"""

from eraft.shardkv.ownership import Ownership, State
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows
from eraft.types import BUCKETS

SWEEP_EXPIRY_ENTRIES = 2 * 1024  # of the expiry index, per tick after buckets left: takes 2 ms
_BUCKET = slice(layout.PREFIX_BYTES + 8, layout.PREFIX_BYTES + 10)


class Sweeper:
    """Scans the expiry index after the last of several moves, and after each start."""

    def __init__(self, rows: ReplicaRows, ownership: Ownership) -> None:
        self._rows = rows
        self._ownership = ownership
        self._gone = -1
        """`ownership.gone` when the last sweep began."""
        self._next = b""
        """The first entry that is still to be looked at; empty if no sweep is under way."""

    def advance(self) -> None:
        """Look at the next few entries."""
        ownership, rows = self._ownership, self._rows
        if not self._next and (self._gone == ownership.gone or ownership.moving):
            return
        states = ownership.states
        start, end = layout.kind_range(rows.generation, layout.EXPIRY)
        if not self._next:
            self._gone = ownership.gone
            if State.GONE not in states:
                return
        scan = rows.sliced_scan(self._next or start, end)
        self._next = b""
        for looked, (key, row) in enumerate(scan):
            if row is None or looked == SWEEP_EXPIRY_ENTRIES:
                self._next = key
                break
            if states[int.from_bytes(key[_BUCKET], "big") % BUCKETS] == State.GONE:
                rows.discard(key)
        scan.close()
