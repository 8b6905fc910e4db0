"""The scan of a replica for keys that were missed when their rows were written or loaded.

A replica notes the keys that match the libraries' patterns, but has room for only so many. After a
miss, `GroupQueues` and `GroupDeadLists` use this scan to find the others, a few rows in each step.
"""

from __future__ import annotations

from contextlib import closing

from eraft import limits
from eraft._impl import row_slices
from eraft.jobs.declaration import KeyPattern
from eraft.node.shards.shard_base import matched_keys
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows


class KeyScan:
    """Finds the keys that match some patterns. It passes over all rows once after each miss."""

    def __init__(self, rows: ReplicaRows, patterns: tuple[KeyPattern, ...]) -> None:
        self._rows = rows
        self._patterns = patterns
        self._has_missed = False
        """Whether a key was missed since the last pass began, so that another pass is needed."""
        self._cursor: bytes | None = None
        """The row key at which the pass continues. None if no pass is under way."""

    @property
    def is_due(self) -> bool:
        """Whether a pass is under way, or has to begin."""
        return self._has_missed or self._cursor is not None

    def note_missed(self) -> None:
        """Called when there was no room for a key."""
        self._has_missed = True

    def step(self) -> list[bytes]:
        """Return the matching row keys among the next limits.KEYS_MATCHED rows."""
        rows = self._rows
        if self._cursor is None:
            self._cursor = rows.data_prefix
            self._has_missed = False
        end = layout.prefix_end(rows.data_prefix)
        with closing(rows.sliced_scan(self._cursor, end, verify=False)) as scan:
            keys, found, _, pause = row_slices.take(
                scan, limits.KEYS_MATCHED, limits.ROWS_FETCHED_BYTES
            )
        # Go on from the pause, or else after the last key. With neither, the pass is over.
        self._cursor = pause or (keys[-1] + b"\0" if keys else None)
        matched = matched_keys(rows.data_prefix, self._patterns)
        matched.note(dict(zip(keys, found, strict=True)))
        return list(matched.take())
