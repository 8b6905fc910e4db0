"""The rows by which a group applies each batch of calls only once (Raft dissertation, 6.3).

A member numbers the batches of its session (`session.py`), and has only one under way. So the group
needs to store only the number of the last batch, and its outcomes. `ObjectMachine` looks each batch
up here before it executes the calls.

A session expires when it was not used for a while. No entry opens the same session twice, so a very
late repeat finds no session, and has no effect.
"""

from __future__ import annotations

from contextlib import closing
from typing import Final

from eraft import limits
from eraft.objects import encoding, layout
from eraft.objects.outcomes import Outcome
from eraft.storage.hosted_rows import ReplicaRows
from eraft.storage.rows import prefix_end

_EXPIRY_INTERVAL_MS: Final = 60_000
"""The time between two searches for expired sessions. Stored logs depend on it."""


class StoredSessions:
    """The sessions in the rows of one replica."""

    def __init__(self, rows: ReplicaRows) -> None:
        self._rows = rows

    def last_sequence(self, session: bytes) -> int | None:
        """Return the number of a session's last batch, None if there is no such session."""
        row = self._rows.get(layout.SESSIONS + session)
        if row is None:
            return None
        sequence: int
        sequence, _ = encoding.decode(row)
        return sequence

    def outcomes(self, session: bytes) -> list[Outcome]:
        """Return the outcomes of a session's last batch."""
        row = self._rows.get(layout.RESULTS + session)
        assert row is not None, "each session has its results"
        return [Outcome(it) for it in encoding.decode(row)]

    def store(self, session: bytes, sequence: int, outcomes: list[Outcome], clock_ms: int) -> None:
        """Make a batch the last one of its session."""
        rows = self._rows
        rows.put(layout.SESSIONS + session, encoding.encode([sequence, clock_ms]))
        # The outcomes are kept out of the digest. The text of an exception may have a memory
        # address in it, or differ between versions of Python, and that must not count as a
        # divergence.
        digest = rows.digest
        rows.put(layout.RESULTS + session, encoding.encode([it.stored for it in outcomes]))
        rows.digest = digest

    def expire(self, clock_ms: int) -> None:
        """Delete the expired sessions, if it is time to look for them."""
        rows = self._rows
        due = rows.get(layout.NEXT_EXPIRY)
        if due is not None and clock_ms < encoding.decode(due):
            return
        rows.put(layout.NEXT_EXPIRY, encoding.encode(clock_ms + _EXPIRY_INTERVAL_MS))
        with closing(rows.scan(layout.SESSIONS, prefix_end(layout.SESSIONS))) as sessions:
            for row_key, row in sessions:
                _, used_ms = encoding.decode(row)
                if clock_ms - used_ms >= limits.OBJECT_SESSION_MS:
                    rows.delete(row_key)
                    rows.delete(layout.RESULTS + row_key.removeprefix(layout.SESSIONS))
