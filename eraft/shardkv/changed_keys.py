"""The record of changed keys, for client-side caching (CLIENT TRACKING).

The state machine appends to `ReplicaRows.changed`, and the leader turns that list into
invalidations. A number in the list is an *origin*: it names the NOLOOP client that has made the
changes which follow (see `transactions.ORIGIN`).
"""

from typing import Final

from eraft.storage.replica_rows import ReplicaRows

EVERYTHING: Final = -1
"""The item which says that any key may have changed, as after a flush."""


def note_change(rows: ReplicaRows, item: bytes | int) -> None:
    """Record a row key, an origin or EVERYTHING. Rows that a move copies are not recorded.

    `rows.changed` is None unless this replica leads, and clients track keys of the group.
    """
    if rows.changed is not None and not rows.importing:
        rows.changed.append(item)
