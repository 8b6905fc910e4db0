"""Removal of the expiry index entries of keys whose buckets have gone to another group.

The entries are ordered by expiry time, so no range deletion reaches those of a bucket. Every
replica finds and deletes them by itself, without the log. That is safe because an entry is only a
reminder to look at a key, and the digest does not cover these deletions.

The *expiry index* has a row, here called an entry, for each key with a TTL. Its key is the expiry
time, and then the bucket and the name of that key.
"""

from eraft.shardkv.ownership import Ownership, State
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows
from eraft.types import BUCKETS

# After buckets have left, one tick looks at this many entries of the expiry index. That takes 2 ms.
SWEEP_EXPIRY_ENTRIES = 2 * 1024
_BUCKET = slice(layout.PREFIX_BYTES + 8, layout.PREFIX_BYTES + 10)


class Sweeper:
    """Scans the expiry index after buckets have left and no move is open, and after each start."""

    def __init__(self, rows: ReplicaRows, ownership: Ownership) -> None:
        self._rows = rows
        self._ownership = ownership
        self._gone = -1
        """`ownership.gone` when the last sweep began. The -1 makes a sweep follow each start."""
        self._next = b""
        """The first entry that is still to be looked at; empty if no sweep is under way."""

    def advance(self) -> None:
        """Look at the next few entries."""
        ownership = self._ownership
        rows = self._rows
        # `ownership.gone` counts how often buckets have left. A new sweep begins only if that has
        # changed, and no move is open.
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
            # A row of None is a point at which the scan offers to pause.
            if row is None or looked == SWEEP_EXPIRY_ENTRIES:
                self._next = key
                break
            # The modulo drops the top bit, which marks the entries for the fields of a hash.
            if states[int.from_bytes(key[_BUCKET], "big") % BUCKETS] == State.GONE:
                rows.discard(key)
        scan.close()
