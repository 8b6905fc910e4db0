"""How far the cluster's archive has come, as its archiver tells each node with ARCHIVED.

The nodes compute the lag themselves, so they notice an archiver that has died.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import Any, Final

from eraft.node.turn import Turn
from eraft.storage.replica_rows import ReplicaRows

_ROW: Final = b"archive"
_IDENTITY_ROW: Final = b"archive identity"
KEPT_MS: Final = 3600 * 1000
"""A note is flushed this often. After a restart the archiver corrects it within a second."""


class ArchiveNote:
    """The last note of the archiver. Times are Unix ms, and 0 for none."""

    def __init__(self, rows: ReplicaRows, turn: Turn, flush: Callable[[], None]) -> None:
        self.archived_ms, self.gap_ms = map(int, (rows.meta(_ROW) or b"0 0").split())
        """The moment up to which the store has all groups, and the end of the last gap."""
        self.identity = [*map(int, (rows.meta(_IDENTITY_ROW) or b"").split())]
        """Hashes of the archive's URL and name, by which an archiver notices a wrong store."""
        self._rows = rows
        self._turn = turn
        self._flush = flush
        self._kept = self.archived_ms, self.gap_ms
        self._archiver, self._heard_s = 0, -inf

    def take(self, archiver: int, archived_ms: int, gap_ms: int, *identity: int) -> None:
        """Keep a note; with `archived_ms` 0, forget that there is an archive."""
        self.archived_ms, self.gap_ms = archived_ms, gap_ms
        self._archiver, self._heard_s = archiver, self._turn.now_s
        if abs(archived_ms - self._kept[0]) >= KEPT_MS or gap_ms != self._kept[1]:
            self._kept = archived_ms, gap_ms
            self._rows.set_meta(_ROW, b"%d %d" % self._kept)
            self._flush()
        if identity or not archived_ms:
            self.identity = [*identity]
            self._rows.set_meta(_IDENTITY_ROW, b" ".join(b"%d" % it for it in identity))
            self._flush()

    def described(self) -> dict[str, Any] | None:
        """Return the JSON of the archive's state, None without an archive."""
        if not self.archived_ms:
            return None
        turn, is_heard = self._turn, self._heard_s > -inf
        return {
            "archived_ms": self.archived_ms,
            "identity": self.identity,
            "lag_s": max(turn.wall_ms - self.archived_ms, 0) // 1000,
            "gap_ago_s": max(turn.wall_ms - self.gap_ms, 0) // 1000 if self.gap_ms else None,
            "archiver": self._archiver if is_heard else None,
            "silent_s": round(turn.now_s - self._heard_s, 3) if is_heard else None,
        }
