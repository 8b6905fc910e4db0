"""The recorder: the state of the archive that is being written, and its next log object.

Each group's `Tailer` adds entries, and an updated `Track` that says how far the group is archived.
The `Archiver` adds the config table and the users, and calls `tick`. To *cut* is to encode all that
has been added as one log object, and to pass that on for its upload.

Log objects are numbered by their *sequence*. A *base* is a snapshot of a group. A *history* is an
unbroken series of a group's entries, and is restorable from its first base on. A *gap* is a period
of a group that cannot be restored. A track's `covered_ms` is its newest restorable moment.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Final, NamedTuple

from eraft import features, limits
from eraft.metaserver.parts import Group
from eraft.metaserver.table import ConfigTable
from eraft.tools.archive import objects
from eraft.tools.archive.objects import Base, Gap, Header, Track

_REMOVAL_MS: Final = 5000
"""A removed group gets a gap if it was last read longer than this before its removal. It may have
had buckets again in that time.
"""
_IDLE_MS: Final = 60_000
"""An archive without new entries gets an object this often."""


class Written(NamedTuple):
    """An object on its way to the store. They have to arrive in their order."""

    name: str
    data: bytes
    header: Header | None = None
    """The header of a log object. It is None for a piece of a base."""


class Recorder:
    """Collects the tracks and entries of all groups, and cuts them into log objects."""

    def __init__(self, last: Header, sha256: str, write: Callable[[Written], None]) -> None:
        """Resume after the object `last`. For a new archive, that is a header of sequence 0."""
        self.last = last
        self.write = write
        self.tracks = {it.gid: _emptied(it) for it in last.tracks}
        self.lost_bases: dict[int, Base | None] = {}
        """By group: a base that is useless, as the store has lost a piece or a later log object."""
        self.version = -1
        """The newest version of the config table that the recorder has seen."""
        self.groups: Mapping[int, Group] = {}
        self._header = replace(last, previous=sha256)
        """The next header. `cut` fills in its tracks, and the fields that follow from them."""
        self._entries: dict[int, list[bytes]] = {}
        self._size_bytes = 0
        self._newest_ms = 0
        """The time of the newest entry or base of any group."""
        self._users = b""
        self._has_new_users = False
        self._owners: set[int] = set()
        """The groups that have buckets, or are getting some."""
        self._unseen_ms = 0
        """The time of the last config table before which the recorder has missed a version. Up to
        then, any group may have had buckets.
        """

    @property
    def sequence(self) -> int:
        """The sequence of the next log object."""
        return self.last.sequence + 1

    @property
    def stores(self) -> tuple[str, ...]:
        """The store ids of the cluster's nodes."""
        return self._header.stores

    @property
    def in_use(self) -> set[int]:
        """The groups that have buckets, or may have had some after their archived entries."""
        return self._owners | {
            it.gid
            for it in self.tracks.values()
            if not it.is_removed
            and ((it.history and not it.is_empty) or 0 < it.covered_ms < self._unseen_ms)
        }

    @property
    def archived_ms(self) -> int:
        """See `Header.archived_ms`."""
        covered = [self.tracks[it].covered_ms for it in self.in_use]
        return max(self.last.archived_ms, min(covered, default=0))

    @property
    def has_news(self) -> bool:
        """Whether the next object would have more than a later time."""
        return bool(self._entries or self._has_new_users) or self._header.gaps != self.last.gaps

    def on_table(self, table: ConfigTable) -> None:
        """Called with a version of the config table."""
        if table.version <= self.version:
            return
        if table.version > self.version + 1:
            self._unseen_ms = table.time_ms
        self.version = table.version
        self.groups = table.groups
        # Group 0 is the metaserver, whose log is not archived.
        for gid in table.groups.keys() - self.tracks.keys() - {0}:
            self.tracks[gid] = Track(gid, earlier_ms=self.last.archived_ms)
        for gid in table.removed_groups:
            self._remove(self.tracks.get(gid, Track(gid, earlier_ms=self.last.archived_ms)), table)
        self._owners = {it.gid for it in table.buckets} | {it.dst for it in table.moves}
        stores = tuple(sorted(it.store_id for it in table.nodes.values()))
        self._header = replace(self._header, protocol=table.protocol, stores=stores)

    def _remove(self, track: Track, table: ConfigTable) -> None:
        """End a track. It has a gap unless the group was just seen without buckets."""
        is_whole = track.is_empty and track.covered_ms >= table.time_ms - _REMOVAL_MS
        if track.covered_ms and not (track.is_removed or is_whole):
            self.add_gap(Gap(track.gid, track.covered_ms, table.time_ms))
        self.tracks[track.gid] = replace(track, is_removed=True)

    def on_users(self, users: bytes) -> None:
        """Called with the JSON of the users, functions and settings."""
        self._has_new_users = self._has_new_users or users != self._users
        self._users = users

    def add(self, track: Track, entries: bytes = b"") -> None:
        """Add a group's next entries. `track` is the group's state after them."""
        before = self.tracks[track.gid]
        if before.history and track.history != before.history:
            self.cut()  # an object has one history of each group
            track = replace(_emptied(track), start=self.sequence)
        if self._header.protocol < features.ARCHIVED_REPLICAS:  # older tools refuse the field
            track = replace(track, replica_id=0)
        self.tracks[track.gid] = track
        if entries:
            self._entries.setdefault(track.gid, []).append(entries)
            self._size_bytes += len(entries)
            self._newest_ms = max(self._newest_ms, track.time_ms)
        if track.base is not None and track.base != before.base:
            self._on_base(track, is_first=before.base is None)
        elif self._size_bytes >= limits.ARCHIVE_OBJECT_BYTES:
            self.cut()

    def _on_base(self, track: Track, *, is_first: bool) -> None:
        # Nothing is restorable between the end of the earlier histories and this one's first base.
        if is_first and 0 < track.earlier_ms < track.since_ms:
            self.add_gap(Gap(track.gid, track.earlier_ms, track.since_ms))
        self._newest_ms = max(self._newest_ms, track.time_ms)
        # The users are written again with each base. Otherwise, the old object that has them could
        # never expire.
        self._has_new_users = bool(self._users)
        self.cut()

    def add_gap(self, gap: Gap) -> None:
        """Note a gap, unless it is known."""
        gaps = self._header.gaps
        if all((it.gid, it.after_ms) != (gap.gid, gap.after_ms) for it in gaps):
            # Make room for the new gap, but drop only gaps that a written header already has.
            dropped = set(gaps[: 1 - objects.KEPT_GAPS]).intersection(self.last.gaps)
            kept = (it for it in gaps if it not in dropped)
            self._header = replace(self._header, gaps=(*kept, gap))

    def tick(self) -> None:
        """Write an object if one is due. Call this each second."""
        before_ms = self.last.archived_ms
        archived_ms = self.archived_ms
        # A write is restorable only once an object shows that all other groups have reached its
        # time, even if they are idle.
        is_due = archived_ms > before_ms and before_ms < self._newest_ms
        if self.has_news or is_due or archived_ms - before_ms >= _IDLE_MS:
            self.cut()

    def cut(self) -> None:
        """Write the next object."""
        tracks = tuple(self.tracks.values())
        body = [it for track in tracks for it in self._entries.get(track.gid, ())]
        header = replace(
            self._header, sequence=self.sequence, archived_ms=self.archived_ms, tracks=tracks
        )
        if self._has_new_users:
            header = replace(header, users=header.sequence)
            body.append(self._users)
        data, sha256 = objects.encode_log(header, b"".join(body))
        self.last = header
        self._header = replace(header, previous=sha256)
        self.tracks = {it.gid: _emptied(it) for it in tracks}
        self._entries = {}
        self._size_bytes = 0
        self._has_new_users = False
        self.write(Written(objects.log_name(header.sequence), data, header))


def _emptied(track: Track) -> Track:
    """Return a track for the next object, which has none of its entries yet."""
    return replace(track, count=0, size_bytes=0, skips=())
