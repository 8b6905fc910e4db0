"""Remeasuring the largest element of a collection, after that element may have gone.

    _MEASURE key    compute the size anew from the leaves; the key keeps its version

The root of a collection stores the size of its largest element, by which admission estimates the
cost of commands. Commands only ever raise that size, as they see few leaves. So a queue that once
had a large job would stay expensive.

Measuring reads every leaf. So the leader logs `_MEASURE` for a key only after a number of writes or
ticks, and that number grows with the length of the collection.
"""

from typing import Final

from eraft.storage import rows as layout

# A key is measured after MEASURE_AFTER_WRITES writes, plus one per MEASURED_PER_WRITE elements.
MEASURED_PER_WRITE = 256
MEASURE_AFTER_WRITES = 16
# At most this many keys of a group wait to be measured. Further keys are ignored meanwhile.
MEASURED_KEYS = 1024
MEASURE: Final = b"_MEASURE"


class Unmeasured:
    """The collections that were written while their roots recorded a large element."""

    __slots__ = ("_waits", "due")

    def __init__(self) -> None:
        self._waits: dict[bytes, int] = {}
        """By row key: how many writes or ticks are left until it is due."""
        self.due: dict[bytes, None] = {}
        """The row keys to be measured. Only a leader takes them."""

    def on_written(self, row_key: bytes, elements: int) -> None:
        """Called when a collection with a large element is written."""
        if row_key in self._waits:
            self._count_down(row_key)
        elif len(self._waits) + len(self.due) < MEASURED_KEYS:
            wait = MEASURE_AFTER_WRITES + elements // MEASURED_PER_WRITE
            self._waits[row_key] = wait

    def tick(self) -> None:
        """Count a tick as a write of each key, so that idle ones are measured too."""
        for row_key in list(self._waits):
            self._count_down(row_key)

    def take(self) -> list[list[bytes]]:
        """Return the commands that measure the keys that are due, for the leader to propose."""
        due, self.due = self.due, {}
        return [[MEASURE, row_key[layout.NAME_OFFSET :]] for row_key in due]

    def _count_down(self, row_key: bytes) -> None:
        self._waits[row_key] -= 1
        if not self._waits[row_key]:
            del self._waits[row_key]
            self.due[row_key] = None
