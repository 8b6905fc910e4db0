"""Backpressure on a nearly full disk: applying waits while compactions free large values.

To take a large job writes it again: in the reply to a relayed batch, or in a list of active jobs.
RocksDB would compact only after many such writes, as it counts files and not bytes. By then their
garbage would have the room of the workers, and a worker that is refused may lose its job.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from eraft import limits
from eraft.node.disk.disk_budget import DiskBudget
from eraft.node.turn import LocalReplica, Turn
from eraft.shardkv.urgency import Urgency
from eraft.storage.replica_rows import ReplicaRows
from eraft.storage.rocks_options import BLOB_BYTES

_BLOB_UNITS: Final = 8
"""Of large values between two pauses: a third of the room between the marks of two urgencies."""


class Throttle:
    """Sets `Turn.throttled` until a compaction has met all rows, at most for limits.THROTTLE_S."""

    def __init__(
        self, turn: Turn, budget: DiskBudget, replicas: Mapping[int, LocalReplica]
    ) -> None:
        self.room_bytes = limits.COUNT_LIMIT
        """The room on the disk. During a pause it stays as before, so garbage refuses no write."""
        self._turn = turn
        self._budget = budget
        self._replicas = replicas
        self._blob_bytes = 0
        """Of the large values that have taken the workers' room since the last pause."""
        self._until_s = 0.0

    def before_write(self, rows: ReplicaRows) -> None:
        """Called before an overlay goes to the store, which gets it twice if it is staged."""
        turn, budget = self._turn, self._budget
        left_bytes = self.room_bytes - 2 * rows.size_hint
        if turn.throttled or left_bytes >= budget.mark_bytes(Urgency.COMMAND):
            return
        sizes = map(len, filter(None, rows.rows.values()))
        self._blob_bytes += sum(it for it in sizes if it >= BLOB_BYTES)
        if self._blob_bytes >= _BLOB_UNITS * budget.unit_bytes:
            turn.throttled, self._until_s = True, turn.now_s + limits.THROTTLE_S

    def on_measured(self, room_bytes: int, is_compacted: bool) -> None:
        """Called with the room on the disk, and with whether compactions have come to an end."""
        turn, replicas = self._turn, self._replicas.values()
        if turn.throttled:
            for replica in replicas:
                replica.extend_deadlines()
            is_done = is_compacted and all(it.rows.staging is None for it in replicas)
            if not is_done and turn.now_s < self._until_s:
                return
            turn.throttled, self._blob_bytes = False, 0
            for replica in replicas:
                turn.touch(replica)
        self.room_bytes = room_bytes
