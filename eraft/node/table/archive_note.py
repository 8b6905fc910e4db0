"""The progress of the cluster's archive, as this node knows it.

The archiver (`eraft archive run`) regularly sends each node a *note* with the admin command
ARCHIVED. The note says up to which time the archive is complete. Each node computes the lag from
that by itself, so it also notices an archiver that has died. `Catalog` holds the `ArchiveNote`.

A node also notices an archiver that runs an older release than the cluster. That matters because
the archivers of 0.18.0 and 0.24.0 silently skip the records that they cannot read.

A *gap* is a period that cannot be restored from the archive.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from math import inf
from typing import Any, Final, NamedTuple

from eraft import features, limits
from eraft.node.turn import Turn
from eraft.storage.replica_rows import ReplicaRows

logger = logging.getLogger("eraft.node")

_ROW: Final = b"archive"
_IDENTITY_ROW: Final = b"archive identity"
KEPT_MS: Final = 3600 * 1000
"""A note is stored only when the archive has advanced this far since the last stored one, or has a
new gap. After a restart of the node, the archiver sends a fresh note within a second.
"""


class Release(NamedTuple):
    """The eraft that an archiver runs."""

    protocol: int
    """The newest version of formats and protocols that it knows."""
    version: str


# These two releases do not send ARCHIVER. Only the later one sends an identity with ARCHIVED.
_WITHOUT_IDENTITY: Final = Release(features.ARCHIVES, "0.18.0")
_WITH_IDENTITY: Final = Release(features.ARCHIVED_REPLICAS, "0.24.0 or earlier")


class ArchiveNote:
    """The last note of the archiver. Times are Unix ms, and 0 for none."""

    def __init__(
        self, rows: ReplicaRows, turn: Turn, flush: Callable[[], None], protocol: Callable[[], int]
    ) -> None:
        """`protocol` returns the version of formats and protocols that the cluster uses."""
        self.archived_ms, self.gap_ms = map(int, (rows.meta(_ROW) or b"0 0").split())
        """The time up to which the archive has all groups, and the end of its last gap."""
        self.identity = [*map(int, (rows.meta(_IDENTITY_ROW) or b"").split())]
        """Hashes of the archive's URL and name, by which an archiver notices a wrong store."""
        self._rows = rows
        self._turn = turn
        self._flush = flush
        self._protocol = protocol
        self._kept = self.archived_ms, self.gap_ms
        """The two times as they were last stored."""
        self._archiver = 0
        self._heard_s = -inf
        self._began_s = turn.now_s
        self._release: Release | None = None
        """The release of the archiver that sent the last note; None if none has since the start."""
        self._was_outdated = False

    @property
    def is_outdated(self) -> bool:
        """Whether a running archiver may be unable to read the cluster's records."""
        return self._release is not None and bool(self.obstacle(self._protocol()))

    def obstacle(self, protocol: int) -> str:
        """Return why the archiver keeps the cluster from using a version, "" if it does not."""
        silent_s = self._turn.now_s - max(self._heard_s, self._began_s)
        if not self.archived_ms or silent_s >= limits.ARCHIVER_SILENT_S:
            return ""
        if self._release is None:
            return "this node has not heard from the archiver yet"
        if self._release.protocol >= protocol:
            return ""
        return (
            f"the archiver runs eraft {self._release.version}, which does not know version"
            f" {protocol} of formats and protocols: restart it with the new eraft"
        )

    def take(
        self,
        archiver: int,
        archived_ms: int,
        gap_ms: int,
        *identity: int,
        release: Release | None = None,
    ) -> None:
        """Record a note. If `archived_ms` is 0, forget that there is an archive.

        `archiver` is the archiver's id, or 0 if another tool sends the note. `release` is None if
        the sender has not sent ARCHIVER.
        """
        self.archived_ms = archived_ms
        self.gap_ms = gap_ms
        self._archiver = archiver
        self._heard_s = self._turn.now_s
        kept_archived_ms, kept_gap_ms = self._kept
        if abs(archived_ms - kept_archived_ms) >= KEPT_MS or gap_ms != kept_gap_ms:
            self._kept = archived_ms, gap_ms
            self._rows.set_meta(_ROW, b"%d %d" % self._kept)
            self._flush()
        if identity or not archived_ms:
            self.identity = [*identity]
            self._rows.set_meta(_IDENTITY_ROW, b" ".join(b"%d" % it for it in identity))
            self._flush()
        # An archiver that has not told its release is one of the two old ones.
        unnamed = _WITH_IDENTITY if self.identity else _WITHOUT_IDENTITY
        self._release = (release or unnamed) if archiver else None
        if self.is_outdated and not self._was_outdated:
            logger.warning("%s", self.obstacle(self._protocol()))
        self._was_outdated = self.is_outdated

    def described(self) -> dict[str, Any] | None:
        """Return the JSON of the archive's state, None without an archive."""
        if not self.archived_ms:
            return None
        turn = self._turn
        is_heard = self._heard_s > -inf
        return {
            "archived_ms": self.archived_ms,
            "identity": self.identity,
            "lag_s": max(turn.wall_ms - self.archived_ms, 0) // 1000,
            "gap_ago_s": max(turn.wall_ms - self.gap_ms, 0) // 1000 if self.gap_ms else None,
            "archiver": self._archiver if is_heard else None,
            "silent_s": round(turn.now_s - self._heard_s, 3) if is_heard else None,
            "version": self._release and self._release.version,
            "protocol": self._release and self._release.protocol,
            "outdated": self.is_outdated,
        }
