"""The setting `lease-reads`, as it takes effect for the replicas of a node.

With leases, a follower promises its leader not to vote for another one for a while. A node that
restarts has forgotten its promises, so it has to know whether it may have made any. The node
therefore writes a row that says so, and enables leases only when that row is durable. `Node.tick`
and `cluster_events.py` call `follow` with the setting.
"""

from collections.abc import Callable
from typing import Final

from eraft.node.disk.flushing import Flushing
from eraft.node.disk.writing import Writing
from eraft.raft import Leasing
from eraft.storage.replica_rows import ReplicaRows

_NAME: Final = b"leases"
"""The name of the node's META row which says that leases have been enabled. The row is never
removed."""


class LeaseSwitch:
    """Enables leases only once the node's next start is sure to know of that.

    The node's copy of the setting cannot replace the row. That copy takes effect before it is
    durable, and a promise can outlast the moment at which the setting is turned off.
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
        """Enable or disable leases. Call this repeatedly, as enabling has to wait for the store."""
        self.leasing.enabled = wanted and self.leasing.was_enabled
        if wanted and not self._is_written:
            self._rows.set_meta(_NAME, b"1")
            self._writing.write(self._rows)
            # If the store has not taken the row yet, the next call tries again.
            if not self._rows.pending:
                self._is_written = True
                self._flushing.call_flushed(self._on_flushed)

    def _on_flushed(self) -> None:
        self.leasing.was_enabled = True
