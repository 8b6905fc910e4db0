"""The log's share of the disk: its retention shrinks as the data needs the space.

Old segments are kept only so that followers can catch up from them, so they are the first thing
that a filling disk gives up. `Node.on_free_disk` calls `fit` with each measurement.
"""

from __future__ import annotations

from eraft.node.disk.disk_budget import DiskBudget
from eraft.node.disk.flushing import Flushing
from eraft.node.disk.journal import Journal
from eraft.storage.items import node_item


class LogSpace:
    """Fits the retention to the free space.

    The log frees segments only when it gets new records. A node that refuses its clients' writes
    gets none. So if the disk is short and the log too large, this class flushes the store, and then
    logs a record that changes nothing.
    """

    def __init__(self, budget: DiskBudget, journal: Journal, flushing: Flushing) -> None:
        self._budget = budget
        self._journal = journal
        self._flushing = flushing
        self._awaits_flush = False

    def fit(self, free_bytes: int) -> None:
        """Called with the free space, at least once a second."""
        if self._journal.quarantined:
            return
        log = self._journal.log
        budget = self._budget
        log.retention_bytes = budget.retained_bytes(free_bytes + log.size_bytes)
        self._flushing.fit(log.retention_bytes)
        # `move_mark_bytes` is the highest mark of the disk budget. With less free space, the node
        # gives up more than old segments: no buckets move to it, and its caches take no data.
        is_short = free_bytes < budget.move_mark_bytes
        if is_short and log.is_oversized and not self._awaits_flush:
            self._awaits_flush = True
            self._flushing.call_flushed(self._on_flushed)

    def _on_flushed(self) -> None:
        self._awaits_flush = False
        journal = self._journal
        if journal.quarantined:
            return
        # Freed segments are removed only after the log has begun a new one, so let it do that.
        journal.log.hurry()
        if not journal.next.items:
            # This item repeats the node's logged state. Its only purpose is to cause a record.
            journal.persist(node_item(journal.log.node))
