"""The setting `lease-reads`, as it takes effect for the replicas of a node."""

from collections.abc import Callable
from typing import Final

from eraft.node.disk.flushing import Flushing
from eraft.node.disk.writing import Writing
from eraft.raft import Leasing
from eraft.storage.replica_rows import ReplicaRows

_NAME: Final = b"leases"
"""The name of the node's own META row which says that it has had leases enabled. It stays."""


class LeaseSwitch:
    """Enables leases only once the next start is sure to know of that.

    The node's copy of the setting would not do: it counts before it is durable, and promises
    outlast it.
    """

    def __init__(
        self, clock_s: Callable[[], float], rows: ReplicaRows, writing: Writing, flushing: Flushing
    ) -> None:
        self.leasing = Leasing(clock_s, was_enabled=rows.meta(_NAME) is not None)
        self._rows = rows
        self._writing = writing
        self._flushing = flushing
        self._is_written = self.leasing.was_enabled

    def follow(self, wanted: bool) -> None:
        """Enable or disable leases. Call again: enabling may have to wait for the store."""
        self.leasing.enabled = wanted and self.leasing.was_enabled
        if wanted and not self._is_written:
            self._rows.set_meta(_NAME, b"1")
            self._writing.write(self._rows)
            if not self._rows.pending:
                self._is_written = True
                self._flushing.call_flushed(self._on_flushed)

    def _on_flushed(self) -> None:
        self.leasing.was_enabled = True
