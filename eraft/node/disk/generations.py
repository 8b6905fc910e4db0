"""Generations of the state store: one for each state that a replica has had.

A generation is a number that prefixes all keys of one replica's state. A new replica gets a new
generation, and so does a snapshot that is being received. A replica thus replaces its whole state
by logging another number, after which the old rows can be deleted as one range. `node/placement/`
and the code that installs snapshots call this class.

The log *names* a generation if the logged state of a replica has its number. A generation that the
log does not name is an *orphan*.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping

from eraft.errors import StoreStalled
from eraft.storage import hosted_rows, stray_rows
from eraft.storage.replica_rows import ReplicaRows, StateStore
from eraft.storage.snapshots import CheckRow, SnapshotSink, delete_generation, orphans
from eraft.types import METASERVER_GID

logger = logging.getLogger("eraft.groups")


class Generations:
    """Numbers the generations, and deletes those that nothing durable names any longer."""

    def __init__(self, store: StateStore, *, hosted: bool) -> None:
        """`hosted` if the data groups have a program's own state machine."""
        self._hosted = hosted
        self._store = store
        self._next = 1
        self._to_delete: list[int] = []
        """The generations whose deletion waits, because the store has stalled."""

    def restore(self, by_gid: Mapping[int, int]) -> None:
        """At a start, keep the generations that the log names, and delete all others."""
        named = {*by_gid.values()}
        hosted = [it for gid, it in by_gid.items() if self._is_hosted(gid)]
        # Earlier releases stored some keys of a program outside of its generation. These rows have
        # to be moved in first, or they would be deleted as orphans.
        if self._hosted and (count := stray_rows.adopt(self._store, named, hosted)):
            logger.warning("%d rows without data_prefix are replicated from now on", count)
        self._to_delete, self._next = orphans(self._store, named)
        self.tick()

    def is_mixed(self, generation: int) -> bool:
        """Return whether an earlier release has spoiled a generation: see `stray_rows`."""
        return self._hosted and generation in stray_rows.mixed(self._store)

    def new(self) -> int:
        """Return a generation in which nothing was ever written."""
        self._next += 1
        return self._next - 1

    def _is_hosted(self, gid: int) -> bool:
        return self._hosted and gid != METASERVER_GID

    def rows(self, gid: int, generation: int) -> ReplicaRows:
        """Return the rows of a generation, also if a staged write to it was interrupted."""
        kind = hosted_rows.ReplicaRows if self._is_hosted(gid) else ReplicaRows
        rows = kind(self._store, generation)
        rows.recover()
        return rows

    def sink(
        self, gid: int, snapshot_id: int, generation: int, check_row: CheckRow
    ) -> SnapshotSink:
        """Return the sink that fills a new generation with the rows of a snapshot."""
        return SnapshotSink(self._store, gid, snapshot_id, generation, check_row)

    def delete(self, generation: int) -> None:
        """Delete the rows of a generation that nothing durable names any longer."""
        self._to_delete.append(generation)
        self.tick()

    def tick(self) -> None:
        """Delete the queued generations, unless the store stalls."""
        while self._to_delete:
            try:
                delete_generation(self._store, self._to_delete[-1])
            except StoreStalled:
                return
            self._to_delete.pop()
