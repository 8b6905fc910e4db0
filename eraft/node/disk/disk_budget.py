"""The disk budget: the sizes of the log, of compactions and of the reserve, for a given disk.

As a disk fills, the node gives up one thing after another. A *mark* is the amount of free space
below which it does so. This module only computes the marks; `node/replica/disk_space.py` compares
the free space with them. They are counted in *units* of RocksDB's write buffer, which is smaller on
a small disk. These are the zones of free space, from the last free byte upwards, and what the node
does in each:

    the reserve          nothing is logged; `free_disk_bytes`
    room to compact      only writes that do not grow are logged, so deleted rows can be freed
    room for workers     writes are refused by their urgency; pushes have the highest mark
    room for clients     no buckets move to this node, and caches take no data
    room for the log     the log's retention shrinks, down to its minimum at the lower end

*Workers* take jobs from queues, and a *push* adds a job. From the lowest mark to the highest, the
urgencies are: writes that do not grow (DRAIN), transactions that add and remove (EXCHANGE), those
that only add (TRANSACTION), small commands that add (COMMAND), and pushes. The *retention* is the
size of the old log segments that are kept for followers.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from eraft import limits
from eraft.node.options import NodeOptions
from eraft.shardkv.urgency import Urgency
from eraft.storage.rocks_bounds import LEVEL0_STALL, LEVEL1, WRITE_BUFFER_BYTES

_COMPACTION: Final = LEVEL0_STALL + LEVEL1
"""The size of the largest compaction in units: it copies the first two levels."""
_MARKS: Final = {
    Urgency.DRAIN: 0,
    Urgency.EXCHANGE: _COMPACTION,
    Urgency.TRANSACTION: _COMPACTION + 24,
    Urgency.COMMAND: _COMPACTION + 56,
    Urgency.PUSH: _COMPACTION + 104,
}
"""The mark of each urgency, in units above the reserve. The gap between two marks has room for the
garbage of a full level 0."""
_MOVES: Final = _MARKS[Urgency.PUSH] + 32
_MIN_UNIT_BYTES: Final = 64 * limits.KIB
"""RocksDB has no smaller write buffers."""
_MIN_RETAINED_SEGMENTS: Final = 2


@dataclass(slots=True, frozen=True)
class DiskBudget:
    """The use of one node's disk."""

    unit_bytes: int
    segment_bytes: int
    retention_bytes: int
    """The log's retention while the disk has room for it."""
    reserve_bytes: int

    @classmethod
    def of(cls, options: NodeOptions, disk_bytes: int = limits.LARGE_DISK_BYTES) -> DiskBudget:
        """Return the budget for a disk. On a small disk, settings at their defaults shrink."""
        share = min(disk_bytes / limits.LARGE_DISK_BYTES, 1)
        unit_bytes = max(int(share * WRITE_BUFFER_BYTES / _MIN_UNIT_BYTES), 1) * _MIN_UNIT_BYTES

        def fitted(value: int, default: int) -> int:
            return value * unit_bytes // WRITE_BUFFER_BYTES if value == default else value

        return cls(
            unit_bytes,
            fitted(options.segment_size_bytes, limits.SEGMENT_SIZE_BYTES),
            fitted(options.log_retention_bytes, limits.LOG_RETENTION_BYTES),
            fitted(options.free_disk_bytes, limits.FREE_DISK_BYTES),
        )

    def mark_bytes(self, urgency: Urgency) -> int:
        """Return the free space that writes of this urgency need."""
        return self.reserve_bytes + _MARKS[urgency] * self.unit_bytes

    @property
    def compaction_bytes(self) -> int:
        """The most disk space that a compaction borrows while it runs."""
        return _COMPACTION * self.unit_bytes

    @property
    def move_mark_bytes(self) -> int:
        """The free space that moves of buckets to this node need."""
        return self.reserve_bytes + _MOVES * self.unit_bytes

    def copy_bytes(self, free_bytes: int) -> int:
        """Return the room for the copies of large values that a pass over all rows makes.

        They stay until the pass ends, so they must not take the room that workers still have.
        """
        room_bytes = free_bytes - self.mark_bytes(Urgency.TRANSACTION)
        # Below that mark no such room is left to protect, so all free space counts.
        return room_bytes if room_bytes > 0 else free_bytes

    def may_compact(self, room_bytes: int, pinned_bytes: int) -> bool:
        """Return whether there is room to compact while a scan keeps `pinned_bytes` of old
        files."""
        spare_bytes = max(room_bytes - self.move_mark_bytes, self.unit_bytes)
        return min(pinned_bytes, self.compaction_bytes) <= spare_bytes

    def retained_bytes(self, available_bytes: int) -> int:
        """Return the log's retention, given the sum of the log's size and the free space."""
        room_bytes = available_bytes - self.move_mark_bytes
        room_bytes -= limits.UNRETAINED_SEGMENTS * self.segment_bytes
        min_bytes = _MIN_RETAINED_SEGMENTS * self.segment_bytes
        return min(max(room_bytes, min_bytes), self.retention_bytes)

    @property
    def needed_bytes(self) -> int:
        """The size of the smallest disk that works with this budget."""
        segments = _MIN_RETAINED_SEGMENTS + limits.UNRETAINED_SEGMENTS
        return max(self.move_mark_bytes + segments * self.segment_bytes, limits.SMALL_DISK_BYTES)
