"""Holds: the overlay of a busy queue is not written, so that most of its jobs end in memory.

A hold begins with an empty overlay. At its end the shadow pages that are left are spilled, a slice
at a time while applying goes on, and then the other rows are written as always.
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
class _Hold:
    ticks: int = 0
    deletions: int = 0
    """At the last look."""
    is_spilling: bool = False


class Holding:
    """Decides which overlays are held, and shares the node's room for shadow pages among them."""

    def __init__(self, replicas: Mapping[int, LocalReplica], room_bytes: Callable[[], int]) -> None:
        self._replicas = replicas
        self._room_bytes = room_bytes
        self.holds: Final[dict[ReplicaRows, _Hold]] = {}
        self._ticks = 0
        self._rests: WeakKeyDictionary[ReplicaRows, int] = WeakKeyDictionary()
        """Until which tick an overlay is not held again."""

    def has(self, rows: ReplicaRows) -> bool:
        """Return whether an overlay is held, or being spilled."""
        return rows in self.holds

    @property
    def spilling(self) -> list[ReplicaRows]:
        """The overlays whose holds have ended."""
        return [rows for rows, hold in self.holds.items() if hold.is_spilling]

    @property
    def large(self) -> list[ReplicaRows]:
        """The overlays whose shadow pages are too many for one batch."""
        max_bytes = limits.SPILLS_PER_TICK * limits.SPILL_BYTES
        return [rows for rows in self.holds if rows.shadows.size_bytes > max_bytes]

    def on_written(self, rows: ReplicaRows) -> None:
        """Begin a hold if pages come and go. None begins while a flush may wait for spills."""
        self.holds.pop(rows, None)
        deletions, rows.shadows.deletions = rows.shadows.deletions, 0
        if (
            deletions >= limits.BUSY_PAGES
            and rows.protocol >= features.SHADOW_PAGES
            and not (rows.pending or rows.marked or self.spilling)
            and self._rests.get(rows, 0) <= self._ticks
            and self._free_bytes() > 0
        ):
            self.holds[rows], rows.shadows.room_bytes = _Hold(), 1
            self._share_room()

    def tick(self) -> None:
        """End the holds that are idle, old, or beyond the room."""
        self._ticks += 1
        if not self.holds:
            return
        present = {it.rows for it in self._replicas.values()}
        for rows in self.holds.keys() - present:
            del self.holds[rows]
        for rows, hold in self.holds.items():
            hold.ticks += 1
            if hold.ticks >= limits.HOLD_TICKS or not rows.shadows.room_bytes:
                self.end(rows)
            elif hold.ticks % limits.WRITE_BEHIND_TICKS == 0:
                if rows.shadows.deletions - hold.deletions < limits.BUSY_PAGES:
                    self.end(rows)
                hold.deletions = rows.shadows.deletions
                rows.note_unwritten()
        if self.holds and self._free_bytes() <= 0:  # its jobs wait too long to end in memory
            largest = max(self.holds, key=lambda it: it.shadows.size_bytes)
            self._rests[largest] = self._ticks + limits.HOLD_TICKS
            self.end(largest)
        self._share_room()

    def end(self, rows: ReplicaRows) -> None:
        """Begin to spill a held overlay."""
        self.holds[rows].is_spilling = True
        rows.shadows.room_bytes = 0

    def end_large(self) -> bool:
        """End the `large` holds; return whether any overlay is being spilled."""
        for rows in self.large:
            self.end(rows)
        return bool(self.spilling)

    def _free_bytes(self) -> int:
        return self._room_bytes() - sum(it.shadows.size_bytes for it in self.holds)

    def _share_room(self) -> None:
        """A hold without room is over: the rows may have ended it themselves, as for a move."""
        free_bytes = max(self._free_bytes(), 0)
        for shadows in (it.shadows for it in self.holds):
            if shadows.room_bytes:
                shadows.room_bytes = shadows.size_bytes + free_bytes // len(self.holds)
