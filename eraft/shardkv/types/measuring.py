"""Lowering the size of the largest element in a root, after that element has gone.

    _MEASURE key    compute the size anew from the leaves; the key keeps its version

Commands only raise the size, as they see few leaves. Admission goes by it, so a queue that once had
a large job would stay expensive. Measuring reads every leaf. So the leader has a key measured only
after a number of writes, or of ticks, that grows with its elements.
"""

from typing import Final

from eraft.storage import rows as layout

MEASURED_PER_WRITE = 256  # elements
MEASURE_AFTER_WRITES = 16  # writes, for a collection of any size
MEASURED_KEYS = 1024  # of a group, that wait to be measured
MEASURE: Final = b"_MEASURE"


class Unmeasured:
    """The collections that were written while their roots told of a large element."""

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
