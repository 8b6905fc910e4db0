"""The log's share of the disk: its retention gives way to the data."""

from __future__ import annotations

from eraft.node.disk.disk_budget import DiskBudget
from eraft.node.disk.flushing import Flushing
from eraft.node.disk.journal import Journal
from eraft.storage.items import node_item


class LogSpace:
    """Fits the retention to the free space.

    The log frees segments only as it gets records. A node that refuses its clients' writes gets
    none, so it logs some for that purpose.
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
        log, budget = self._journal.log, self._budget
        log.retention_bytes = budget.retained_bytes(free_bytes + log.size_bytes)
        self._flushing.fit(log.retention_bytes)
        is_short = free_bytes < budget.move_mark_bytes
        if is_short and log.is_oversized and not self._awaits_flush:
            self._awaits_flush = True
            self._flushing.call_flushed(self._on_flushed)

    def _on_flushed(self) -> None:
        self._awaits_flush = False
        journal = self._journal
        if journal.quarantined:
            return
        journal.log.hurry()
        if not journal.next.items:
            journal.persist(node_item(journal.log.node))  # it changes nothing
