"""The start number, which is higher each time that a node's process starts.

Batches and ticket messages are numbered from 1 again after a restart. They also carry the start
number, so that a group does not take them for repeats. `Relays` and the tickets' `Front` ask for
the number, and send no write before it is durable.
"""

from collections.abc import Callable
from typing import Final

from eraft.node.disk.flushing import Flushing
from eraft.node.disk.writing import Writing
from eraft.node.turn import Turn
from eraft.storage.replica_rows import ReplicaRows

_NAME: Final = b"start"
"""The name of the node's own META row which has the last number, in decimal."""


class Start:
    """A number that no earlier start has had. It is at least the wall clock's milliseconds.

    So it also rises for a node that starts from an older copy of its disk.
    """

    def __init__(self, turn: Turn, rows: ReplicaRows, writing: Writing, flushing: Flushing) -> None:
        self.number = 0
        """0 until it is durable."""
        self._turn = turn
        self._rows = rows
        self._writing = writing
        self._flushing = flushing
        self._is_written = False

    def count(self, on_durable: Callable[[], None]) -> None:
        """Choose the number and begin to store it, unless that is done.

        A stalled store takes no write, so callers repeat the call while `number` is 0.
        """
        if self._is_written:
            return
        number = max(int(self._rows.meta(_NAME) or 0) + 1, self._turn.wall_ms)

        def on_flushed() -> None:
            self.number = number
            on_durable()

        self._rows.set_meta(_NAME, b"%d" % number)
        self._writing.write(self._rows)
        if not self._rows.pending:
            self._is_written = True
            self._flushing.call_flushed(on_flushed)
