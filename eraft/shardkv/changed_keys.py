"""The record of changed keys for clients that cache them: see `ReplicaRows.changed`."""

from typing import Final

from eraft.storage.replica_rows import ReplicaRows

EVERYTHING: Final = -1
"""Any key may have changed."""


def note_change(rows: ReplicaRows, item: bytes | int) -> None:
    """Record a row key, an origin or EVERYTHING. The rows of a move are no changes to clients."""
    if rows.changed is not None and not rows.importing:
        rows.changed.append(item)
