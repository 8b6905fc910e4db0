"""The state of the archive that is being written, and its next log object."""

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
"""A group that was last read so long before its removal may have had buckets again."""
_IDLE_MS: Final = 60_000
"""An archive without new entries gets an object this often."""


class Written(NamedTuple):
    """An object on its way to the store. They have to arrive in their order."""

    name: str
    data: bytes
    header: Header | None = None


class Recorder:
    """Takes the tracks and entries of all groups."""

    def __init__(self, last: Header, sha256: str, write: Callable[[Written], None]) -> None:
        """Go on behind an object. A new archive has a header of sequence 0."""
        self.last = last
        self.write = write
        self.tracks = {it.gid: _emptied(it) for it in last.tracks}
        self.lost_bases: dict[int, Base | None] = {}
        """By group: a base of which the store has lost a piece, or a log object behind it."""
        self.version = -1
        """Of the config table."""
        self.groups: Mapping[int, Group] = {}
        self._header = replace(last, previous=sha256)
        """The next one, but for its tracks and what follows from them."""
        self._entries: dict[int, list[bytes]] = {}
        self._size_bytes = 0
        self._newest_ms = 0
        """Some group has changed up to this time."""
        self._users = b""
        self._has_new_users = False
        self._owners: set[int] = set()
        """The groups that have buckets, or are getting some."""
        self._unseen_ms = 0
        """Up to this time, any group may have had buckets by a table that was never seen."""

    @property
    def sequence(self) -> int:
        """That of the next object."""
        return self.last.sequence + 1

    @property
    def stores(self) -> tuple[str, ...]:
        """The store ids of the cluster's nodes."""
        return self._header.stores

    @property
    def in_use(self) -> set[int]:
        """The groups that have buckets, or may have had some behind their archived entries."""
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
        self.version, self.groups = table.version, table.groups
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
        """Take a group's next entries, with its track behind them."""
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
        if is_first and 0 < track.earlier_ms < track.since_ms:
            self.add_gap(Gap(track.gid, track.earlier_ms, track.since_ms))
        self._newest_ms = max(self._newest_ms, track.time_ms)
        self._has_new_users = bool(self._users)  # or they would keep older objects from expiring
        self.cut()

    def add_gap(self, gap: Gap) -> None:
        """Note a gap, unless it is known."""
        gaps = self._header.gaps
        if all((it.gid, it.after_ms) != (gap.gid, gap.after_ms) for it in gaps):
            dropped = set(gaps[: 1 - objects.KEPT_GAPS]).intersection(self.last.gaps)
            kept = (it for it in gaps if it not in dropped)
            self._header = replace(self._header, gaps=(*kept, gap))

    def tick(self) -> None:
        """Write an object if one is due. Call this each second."""
        before_ms, archived_ms = self.last.archived_ms, self.archived_ms
        # An idle group has to be known as idle up to the last write of another one.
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
        self.last, self._header = header, replace(header, previous=sha256)
        self.tracks = {it.gid: _emptied(it) for it in tracks}
        self._entries, self._size_bytes, self._has_new_users = {}, 0, False
        self.write(Written(objects.log_name(header.sequence), data, header))


def _emptied(track: Track) -> Track:
    return replace(track, count=0, size_bytes=0, skips=())
