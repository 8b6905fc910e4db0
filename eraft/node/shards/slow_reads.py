"""The entries of SLOWLOG for reads that have waited long for their read index.

`ShardReplica` calls `note` when it serves reads that have waited longer than the SLOWLOG's
threshold. A read may come here several times, because a postponed read asks for a new read index.
It gets only one entry all the same.
"""

from __future__ import annotations

from typing import Any

from eraft._impl import connection_input
from eraft.node.replica.read_request import Read
from eraft.node.session.slow_commands import note_slow
from eraft.node.turn import Turn


class SlowReads:
    """Adds each slow read of this node's clients to the SLOWLOG, but only once."""

    def __init__(self, turn: Turn) -> None:
        self._turn = turn
        self._noted: set[Any] = set()
        """The reads that have their entry, but are not answered yet, and so may come again."""

    def note(self, reads: list[Read]) -> None:
        """Add the slow ones of these reads to the SLOWLOG; only the last, if it lacks room."""
        turn = self._turn
        room = self._turn.timings.slow.room
        own: list[Any] = [it for it in reads if hasattr(it, "for_slowlog")]
        for read in own[max(len(own) - room, 0) :]:
            # A read's deadline is `answer_s` after its arrival, so this is the time since then.
            waited_s = turn.now_s + turn.answer_s - read.deadline_s
            if waited_s >= turn.slow_s and read not in self._noted:
                self._noted.add(read)
                first, session = read.for_slowlog()
                for args in read.commands()[-room:] if _is_run(read) else [first]:
                    note_slow(turn, waited_s, args, session)

    def tick(self) -> None:
        """Forget the reads that are answered."""
        if self._noted:
            self._noted = set(filter(_is_unanswered, self._noted))


def _is_run(read: object) -> bool:
    """Return whether a read stands for several fast-path commands, and is its own pending reply."""
    return isinstance(read, connection_input.PendingRead)


def _is_unanswered(read: Any) -> bool:
    pending = read if _is_run(read) else read.pending.whole
    return pending.data is None and not pending.queue.closed
