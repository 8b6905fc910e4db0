"""Release of the snapshots of backups when the disk is nearly full.

An open snapshot *pins* rows: RocksDB cannot free the jobs that workers have taken since, while the
workers' own writes need new space. A backup can begin again, but a worker whose write is refused
may lose its job. So the node ends such snapshots first.

The admin commands that copy data or serve the archive `add` their snapshots. `Node.on_free_disk`
calls `on_measured`.

The *room* is the free space that the disk will have once the writes and compactions under way are
done. A *unit* is the size of RocksDB's write buffer. The *mark* of an urgency is the room below
which its writes are refused. The mark of COMMAND is the next one above those of the workers'
transactions, so snapshots are released only below that mark.
"""

from collections.abc import Callable
from typing import Final

from eraft.node.disk.disk_budget import DiskBudget
from eraft.shardkv.urgency import Urgency

_SLACK_UNITS: Final = 8
"""A snapshot is released only after the room has shrunk by this many units since it was taken. So
even the fullest disk can be backed up."""


class Pins:
    """The snapshots that are released before the transactions of workers would be refused."""

    def __init__(self, budget: DiskBudget) -> None:
        self._budget = budget
        self._room_bytes = 0
        self._floors: dict[Callable[[], None], int] = {}
        """By the function that releases a snapshot: the room below which it is called."""

    def add(self, release: Callable[[], None]) -> None:
        """Note a snapshot that was taken just now."""
        floor_bytes = self._room_bytes - _SLACK_UNITS * self._budget.unit_bytes
        self._floors[release] = min(floor_bytes, self._budget.mark_bytes(Urgency.COMMAND))

    def discard(self, release: Callable[[], None]) -> None:
        """Forget a snapshot that has ended."""
        self._floors.pop(release, None)

    def on_measured(self, room_bytes: int) -> None:
        """Called with the room on the disk."""
        self._room_bytes = room_bytes
        for release, floor_bytes in list(self._floors.items()):
            if room_bytes < floor_bytes:
                del self._floors[release]
                release()
