"""Backpressure on a nearly full disk: applying waits while compactions free large values.

When a worker takes a large job, the node stores the job again: in the reply to a relayed batch, or
in a list of active jobs. RocksDB would compact only after many such writes, because it counts files
and not bytes. By then the obsolete copies would have used up the room that is kept for workers, and
a worker whose write is refused may lose its job.

`Writing` calls `before_write`, which may begin a pause. `eraft.net.compactor` then compacts at
once, and `Node.on_free_disk` calls `on_measured`, which ends the pause.

The *room* is the free space that the disk will have once the writes and compactions under way are
done. The *mark* of an urgency is the room below which its writes are refused. Below the mark of
COMMAND, the room is kept for workers. A *unit* is the size of RocksDB's write buffer.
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
"""A pause begins once this many units of large values have been written on a nearly full disk. That
is at most a third of the gap between the marks of two urgencies."""


class Throttle:
    """Sets `Turn.throttled` until the compactions are done, but at most for limits.THROTTLE_S."""

    def __init__(
        self, turn: Turn, budget: DiskBudget, replicas: Mapping[int, LocalReplica]
    ) -> None:
        self.room_bytes = limits.COUNT_LIMIT
        """The room on the disk. It is not updated during a pause, so that garbage which is about to
        be freed causes no refusal of writes. Before the first measurement, it is a huge number."""
        self._turn = turn
        self._budget = budget
        self._replicas = replicas
        self._blob_bytes = 0
        """The size of the large values that were written into the workers' room since the last
        pause."""
        self._until_s = 0.0

    def before_write(self, rows: ReplicaRows) -> None:
        """Called before an overlay goes to the store.

        Its size counts twice, because a huge overlay is *staged*: it is written as redo records
        first, and then as rows.
        """
        turn = self._turn
        budget = self._budget
        left_bytes = self.room_bytes - 2 * rows.size_hint
        if turn.throttled or left_bytes >= budget.mark_bytes(Urgency.COMMAND):
            return
        sizes = map(len, filter(None, rows.rows.values()))
        self._blob_bytes += sum(it for it in sizes if it >= BLOB_BYTES)
        if self._blob_bytes >= _BLOB_UNITS * budget.unit_bytes:
            turn.throttled = True
            self._until_s = turn.now_s + limits.THROTTLE_S

    def on_measured(self, room_bytes: int, is_compacted: bool) -> None:
        """Called with the room on the disk, and with whether compactions have come to an end."""
        turn = self._turn
        replicas = self._replicas.values()
        # Requests must not time out because of the pause, so their deadlines are extended.
        if turn.throttled:
            for replica in replicas:
                replica.extend_deadlines()
            is_done = is_compacted and all(it.rows.staging is None for it in replicas)
            if not is_done and turn.now_s < self._until_s:
                return
            turn.throttled = False
            self._blob_bytes = 0
            for replica in replicas:
                turn.touch(replica)
        self.room_bytes = room_bytes
