"""The tailer, which fetches the entries and the snapshots (*bases*) of one group for the archive.

The tailer does no I/O. Its methods are generators that yield admin commands, which the `Archiver`
sends to a replica (`eraft.node.admin.archive_commands` answers them). The results go to the
`Recorder`, with an updated `Track`, which says how far the group is archived.

A *history* is an unbroken series of archived entries. Its *anchor* is the last entry with a time or
a digest, which no other log can have too. A *gap* is a period that cannot be restored.

An index and a term do not identify an entry, because a recovery or another cluster uses them again.
So before the tailer trusts a replica, it fetches the archived entries from the anchor on once more,
and compares their checksum. If the log does not continue the archive, the history ends, and the
next one begins with a new base.
"""

from __future__ import annotations

import logging
import zlib
from collections.abc import Callable, Generator
from dataclasses import replace
from typing import Any, Final, NamedTuple, TypeAlias, TypeVar

import orjson

from eraft import limits
from eraft._impl import apply, entry_log
from eraft.errors import EraftError
from eraft.node.replica.divergence import Check, Verdict
from eraft.raft.kinds import CHECK, COMMANDS
from eraft.shardkv.moves.bucket_recovery import RECOVER
from eraft.tools.archive import objects
from eraft.tools.archive.objects import Base, Gap, Skip, Track
from eraft.tools.archive.recording.recorder import Recorder, Written

logger = logging.getLogger("eraft.archive")

_T = TypeVar("_T")
Conversation: TypeAlias = Generator[tuple[str | int, ...], Any, _T]
"""Yields commands for the admin port, and gets their replies. An error ends the connection."""

_BASE_FACTOR: Final = 4
"""A base is due once the log since the last one is so many times its size."""
_STEP_MS: Final = 10_000
"""If all clocks are this far behind a track's time, they were set back. That makes a gap."""
_COMPACTED: Final = "the nodes have compacted entries that were not archived"
_RECOVERED: Final = "it was recovered from a lost majority"
_REPLACED: Final = "a recovery or a copy has replaced the end of its log"


class AskAnother(EraftError):
    """This replica cannot help, but another one may."""


class Diverged(EraftError):
    """A group's log differs from the archived one, and no recovery explains that."""


class _Source(NamedTuple):
    """A replica, and the store of its node."""

    store_id: str
    replica_id: int


class _Head(NamedTuple):
    """The state of the replica that answers, from the JSON of its reply to LOG or BASE."""

    source: _Source
    applied: int
    digest: int
    time_ms: int
    offset_ms: int
    """How far the group's clock is ahead of the wall clocks. `time_ms` is corrected by it."""
    fields: dict[str, Any]
    """The whole JSON."""


class Tailer:
    """Records one group."""

    def __init__(
        self, gid: int, recorder: Recorder, base_every_ms: int, now_ms: Callable[[], int]
    ) -> None:
        """`now_ms` is the archiver's own time, which never steps."""
        self.gid = gid
        self.copying: Base | None = None
        """The base that is under way."""
        self.is_at_leader = False
        self.takes_over = False
        """Whether the operator allows the log to differ from the archived one."""
        self._recorder = recorder
        self._base_every_ms = base_every_ms
        self._now_ms = now_ms
        self._source: _Source | None = None
        """The store and the replica whose log is known to continue the history."""
        self._lacking: set[_Source] = set()
        """The replicas that have compacted the next entries. Each gets one more attempt."""
        self._has_ended = not self._track.history and not self._track.earlier_ms
        """Whether a new history must begin with a base. A new group needs none: its log is whole.
        """
        self._is_caught_up = False
        """Whether the last `fetch` has recorded all entries that its replica had applied."""
        self._has_skipped = False
        """Whether the replicas have skipped a command since the last base was begun."""
        self._chunks: list[bytes] = []
        """The chunks of the base under way that no piece has yet."""

    @property
    def _track(self) -> Track:
        return self._recorder.tracks[self.gid]

    @property
    def _base(self) -> Base | None:
        """The last base, unless it is lost."""
        base = self._track.base
        return None if base == self._recorder.lost_bases.get(self.gid) else base

    @property
    def wants_base(self) -> bool:
        """Whether `begin_base` is due."""
        track = self._track
        base = self._base
        if self._has_ended:
            return True
        if self.copying is not None or not self._is_caught_up:
            return False
        if base is None or self._has_skipped:
            return True
        long_bytes = max(limits.ARCHIVE_REPLAYED_BYTES, _BASE_FACTOR * base.size_bytes)
        is_old = track.time_ms - base.time_ms >= self._base_every_ms
        return is_old or track.logged_bytes >= long_bytes

    @property
    def may_rest(self) -> bool:
        """Whether another `fetch` at once would bring nothing."""
        return self._is_caught_up or self._has_ended

    @property
    def is_complete(self) -> bool:
        """Whether the group is restorable up to the last `fetch`."""
        return self._is_caught_up and not self._has_ended and self._base is not None

    def on_disconnected(self) -> None:
        """Called when the connection has ended. A base that was under way is lost with it."""
        self.copying = None
        self._chunks = []
        self._source = None
        self._is_caught_up = False

    # Entries

    def fetch(self) -> Conversation[None]:
        """Record the next entries."""
        if self._has_ended:
            return
        head, blob = yield from self._read_log(self._track.index + 1)
        self._is_caught_up = False
        if head.applied < self._track.index:
            self._on_replaced(head)
        elif head.fields["compacted"]:
            self._on_compacted(head)
        elif head.source != self._source:
            yield from self._check_source(head, blob)
        else:
            self._lacking.clear()
            self._record(head, blob)

    def _read_log(self, first: int) -> Conversation[tuple[_Head, bytes]]:
        text, blob = yield "LOG", self.gid, first
        return self._head(text), blob

    def _head(self, text: bytes) -> _Head:
        fields = orjson.loads(text)
        if fields["store_id"] not in self._recorder.stores:
            raise AskAnother("that node is not in the cluster's config table")
        self.is_at_leader = fields["leads"]
        source = _Source(fields["store_id"], fields["replica_id"])
        clock_ms = fields["clock_ms"]
        # Time never falls in an archive, so one wrong clock must not move it. The tailer takes the
        # median of the group's clock, the wall clocks of its nodes, and the archiver's own time.
        offset_ms = sorted((0, fields["offset_ms"], clock_ms - self._now_ms()))[1]
        time_ms = max(clock_ms - offset_ms, 1)
        return _Head(source, fields["applied"], fields["digest"], time_ms, offset_ms, fields)

    def _check_source(self, head: _Head, following: bytes) -> Conversation[None]:
        """Trust a replica if its digest, or else its log from the anchor on, fits the archive."""
        track = self._track
        source = head.source
        self.copying = None
        self._chunks = []
        log = _log_of(track.index + 1, following)
        # If the replica has applied no commands after the archived entries, its digest must still
        # be the archived one.
        is_idle = log.last_index == head.applied and all(
            log.kind(it) != COMMANDS for it in range(log.first_index, log.last_index + 1)
        )
        if not track.index or (is_idle and head.digest == track.digest):
            self._source = source
            return
        if not track.anchor:
            self._end("its replica has changed, and their logs cannot be compared")
            return
        index = track.anchor
        crc = 0
        while index <= track.index:
            head, blob = yield from self._read_log(index)
            if head.fields["compacted"]:
                self._on_compacted(head)
                return
            if head.source != source or not blob:
                raise AskAnother("its replica has changed")
            log = _log_of(index, blob)
            blob, last = log.slice(index, min(log.last_index, track.index), len(blob))
            index = last + 1
            crc = zlib.crc32(blob, crc)
        if crc == track.anchored_crc:
            self._source = source
        else:
            self._on_replaced(head)

    def _on_replaced(self, head: _Head) -> None:
        """End the history, as the replica has another log; Diverged if nothing explains that."""
        group = self._recorder.groups.get(self.gid)
        if group is None or all(it.replica_id != head.source.replica_id for it in group.members):
            raise AskAnother("the config table does not name that replica yet")
        if not self._track.predates(group) and not self.takes_over:
            raise Diverged(f"group {self.gid} has another log than the archive")
        self._end(_REPLACED)

    def _on_compacted(self, head: _Head) -> None:
        """Ask another replica, or end the history once each has lacked the next entries."""
        if head.source not in self._lacking:
            self._lacking.add(head.source)
            raise AskAnother("that replica has compacted the next entries")
        group = self._recorder.groups.get(self.gid)
        was_recovered = group and self._track.replica_id and self._track.predates(group)
        self._end(_RECOVERED if was_recovered else _COMPACTED)

    def _end(self, why: str) -> None:
        logger.warning("group %d: the archive has a gap until its next base: %s", self.gid, why)
        self._has_ended = True
        self.copying = None
        self._chunks = []
        self._lacking.clear()

    def _record(self, head: _Head, blob: bytes) -> None:
        """Pass the next entries to the recorder, with the group's track after them."""
        track = self._track
        self.takes_over = False
        if (present_ms := max(head.time_ms, self._now_ms())) < track.time_ms - _STEP_MS:
            self._recorder.add_gap(Gap(self.gid, present_ms, track.time_ms))
        log = _log_of(track.index + 1, blob)
        indexes = range(log.first_index, log.last_index + 1)
        if RECOVER in blob and any(_is_recovery(log, it) for it in indexes):
            self._end(_RECOVERED)
            return
        # A new group's log is read from its first entry, so its base is the empty state.
        if not track.history:
            sequence = self._recorder.sequence
            track = replace(track, history=1, start=sequence, base=Base(sequence), anchor=1)
        self._is_caught_up = log.last_index == head.applied
        if anchor := next((it for it in reversed(indexes) if _is_unique(log, it)), 0):
            anchored_crc = zlib.crc32(log.slice(anchor, log.last_index, len(blob))[0])
        else:
            anchor = track.anchor
            anchored_crc = zlib.crc32(blob, track.anchored_crc)
        # These are the commands that an operator has made the replicas skip.
        skips = [
            Skip(index, number)
            for index, term, number in head.fields["skips"]
            if index in indexes and log.term(index) == term
        ]
        self._has_skipped = self._has_skipped or bool(skips)
        # Entries that are not fetched yet may have the same stamp as the last one, hence the 1 ms.
        time_ms = head.time_ms if self._is_caught_up else _last_stamp(log) - head.offset_ms - 1
        track = replace(
            track,
            index=log.last_index,
            time_ms=max(track.time_ms, time_ms),
            offset_ms=head.offset_ms,
            digest=head.digest if self._is_caught_up else None,
            anchor=anchor,
            anchored_crc=anchored_crc,
            is_empty=self._is_caught_up and not head.fields["serves"],
            logged_bytes=track.logged_bytes + len(blob),
            count=track.count + len(indexes),
            size_bytes=track.size_bytes + len(blob),
            skips=(*track.skips, *skips),
            replica_id=head.source.replica_id,
        )
        self._recorder.add(track, blob)

    # Bases

    def begin_base(self) -> Conversation[None]:
        """Have the replica take a snapshot."""
        head = self._head((yield "BASE", self.gid))
        if self._has_ended:
            yield from self._begin_history(head)
        elif head.source != self._source:
            raise AskAnother("its replica has changed")
        self._has_skipped = False
        self.copying = Base(self._recorder.sequence, head.applied, head.time_ms, head.fields["id"])

    def _begin_history(self, head: _Head) -> Conversation[None]:
        """Begin a history at a new base. The base's last entry is its first anchor."""
        anchor = 0
        crc = 0
        if head.applied and (blob := (yield from self._read_log(head.applied))[1]):
            anchor = head.applied
            crc = zlib.crc32(_log_of(anchor, blob).slice(anchor, anchor, 0)[0])
        before = self._track
        track = Track(
            self.gid,
            before.history + 1,
            self._recorder.sequence,
            earlier_ms=before.covered_ms,
            index=head.applied,
            time_ms=max(head.time_ms, before.covered_ms),
            offset_ms=head.offset_ms,
            digest=head.digest,
            anchor=anchor,
            anchored_crc=crc,
            is_removed=before.is_removed,
            replica_id=head.source.replica_id,
        )
        self._recorder.add(track)
        self._source = head.source
        self._has_ended = False

    def copy_base(self) -> Conversation[int]:
        """Record the next chunk of the base; return its size."""
        # Without a gid, BASE returns the next chunk of this connection's snapshot, None at its end.
        chunk: bytes | None = yield ("BASE",)
        base = self.copying
        assert base is not None, "only this conversation ends it"
        if chunk is not None:
            self._chunks.append(chunk)
        size_bytes = sum(map(len, self._chunks))
        is_last_piece = chunk is None and size_bytes > 0
        if is_last_piece or size_bytes >= limits.ARCHIVE_PIECE_BYTES:
            name = objects.piece_name(self.gid, base, base.pieces)
            self._recorder.write(Written(name, objects.encode_piece(name, self._chunks)))
            base = replace(base, pieces=base.pieces + 1, size_bytes=base.size_bytes + size_bytes)
            self.copying = base
            self._chunks = []
        if chunk is None:
            self._complete(base)
        return len(chunk or b"")

    def _complete(self, base: Base) -> None:
        track = self._track
        self.copying = None
        since_ms = base.time_ms if track.base is None else track.since_ms
        self._recorder.add(replace(track, base=base, since_ms=since_ms, logged_bytes=0))
        logger.info(
            "group %d: took a base at entry %d, %d bytes", self.gid, base.index, base.size_bytes
        )


def _log_of(first: int, blob: bytes) -> entry_log.EntryLog:
    log = entry_log.EntryLog(first - 1)
    log.extend(first, blob)
    return log


def _is_unique(log: entry_log.EntryLog, index: int) -> bool:
    """Return whether an entry has a time or a digest, which another log would not have."""
    if log.kind(index) == CHECK:
        return Check.decode(log.payload(index)).verdict is Verdict.AGREED
    return log.kind(index) == COMMANDS


def _is_recovery(log: entry_log.EntryLog, index: int) -> bool:
    if log.kind(index) != COMMANDS or len(payload := log.payload(index)) <= apply.COMMANDS_OFFSET:
        return False
    return apply.read_command(payload, apply.COMMANDS_OFFSET)[0][0] == RECOVER


def _last_stamp(log: entry_log.EntryLog) -> int:
    indexes = reversed(range(log.first_index, log.last_index + 1))
    return next((apply.timestamp(log.payload(it)) for it in indexes if log.kind(it) == COMMANDS), 0)
