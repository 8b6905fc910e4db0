"""Residency: the overlay of a busy queue is not written, so that most of its jobs end in memory.

A job usually stays in its queue for only seconds, so writing it to RocksDB is wasted work. If a
replica deletes many pages, its overlay becomes *resident*: `Writing` leaves it in memory. The pages
that are created meanwhile are *shadow pages*. If one is deleted again, the store never gets it.

A residency begins with an empty overlay. At its end, `Writing` *spills* the remaining shadow pages:
it writes them a slice at a time, while applying goes on. It then writes the other rows as usual.

The *room* is the memory that all shadow pages of the node may take.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final
from weakref import WeakKeyDictionary

from eraft import features, limits
from eraft.node.turn import LocalReplica
from eraft.storage.replica_rows import ReplicaRows


@dataclass(slots=True)
class _Residency:
    ticks: int = 0
    deletions: int = 0
    """The overlay's count of deleted pages at the last check."""
    is_spilling: bool = False


class Residencies:
    """Decides which overlays stay resident, and divides the room for shadow pages among them."""

    def __init__(self, replicas: Mapping[int, LocalReplica], room_bytes: Callable[[], int]) -> None:
        self._replicas = replicas
        self._room_bytes = room_bytes
        self.by_rows: Final[dict[ReplicaRows, _Residency]] = {}
        self._ticks = 0
        self._rests: WeakKeyDictionary[ReplicaRows, int] = WeakKeyDictionary()
        """By overlay: the tick before which it may not become resident again."""

    def has(self, rows: ReplicaRows) -> bool:
        """Return whether an overlay is resident, or being spilled."""
        return rows in self.by_rows

    @property
    def spilling(self) -> list[ReplicaRows]:
        """The overlays whose residencies have ended."""
        return [rows for rows, residency in self.by_rows.items() if residency.is_spilling]

    @property
    def large(self) -> list[ReplicaRows]:
        """The overlays whose shadow pages are too many for one batch."""
        max_bytes = limits.SPILLS_PER_TICK * limits.SPILL_BYTES
        return [rows for rows in self.by_rows if rows.shadows.size_bytes > max_bytes]

    def on_written(self, rows: ReplicaRows) -> None:
        """Called after an overlay was written: begin a residency if it has deleted many pages.

        No residency begins while any overlay is being spilled.

        Nor does one begin while a move copies rows of the replica (`marked`), or soon after the
        overlay has used up the room (`_rests`).
        """
        self.by_rows.pop(rows, None)
        deletions, rows.shadows.deletions = rows.shadows.deletions, 0
        if (
            deletions >= limits.BUSY_PAGES
            and rows.protocol >= features.SHADOW_PAGES
            and not (rows.pending or rows.marked or self.spilling)
            and self._rests.get(rows, 0) <= self._ticks
            and self._free_bytes() > 0
        ):
            self.by_rows[rows] = _Residency()
            # Any value but 0 lets `_share_room` give this overlay its share.
            rows.shadows.room_bytes = 1
            self._share_room()

    def tick(self) -> None:
        """End the residencies that are idle, old, or beyond the room."""
        self._ticks += 1
        if not self.by_rows:
            return
        present = {it.rows for it in self._replicas.values()}
        for rows in self.by_rows.keys() - present:
            del self.by_rows[rows]
        for rows, residency in self.by_rows.items():
            residency.ticks += 1
            if residency.ticks >= limits.RESIDENCY_TICKS or not rows.shadows.room_bytes:
                self.end(rows)
            elif residency.ticks % limits.WRITE_BEHIND_TICKS == 0:
                if rows.shadows.deletions - residency.deletions < limits.BUSY_PAGES:
                    self.end(rows)
                residency.deletions = rows.shadows.deletions
                # The monitoring of queues sees rows when they are written, and these are not.
                rows.note_unwritten()
        # The room is used up: the jobs of the largest overlay wait too long to end in memory.
        if self.by_rows and self._free_bytes() <= 0:
            largest = max(self.by_rows, key=lambda it: it.shadows.size_bytes)
            self._rests[largest] = self._ticks + limits.RESIDENCY_TICKS
            self.end(largest)
        self._share_room()

    def end(self, rows: ReplicaRows) -> None:
        """Begin to spill a resident overlay."""
        self.by_rows[rows].is_spilling = True
        rows.shadows.room_bytes = 0

    def end_large(self) -> bool:
        """End the `large` residencies; return whether any overlay is being spilled."""
        for rows in self.large:
            self.end(rows)
        return bool(self.spilling)

    def _free_bytes(self) -> int:
        return self._room_bytes() - sum(it.shadows.size_bytes for it in self.by_rows)

    def _share_room(self) -> None:
        """Divide the free room equally among the residencies.

        One whose room is 0 gets none, because it has ended. `ReplicaRows` can end it too, as for a
        move.
        """
        free_bytes = max(self._free_bytes(), 0)
        for shadows in (it.shadows for it in self.by_rows):
            if shadows.room_bytes:
                shadows.room_bytes = shadows.size_bytes + free_bytes // len(self.by_rows)
