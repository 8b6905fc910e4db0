"""The write-ahead log (WAL) of a node: one stream of records, a group commit for all groups.

The log itself writes no records. `eraft.node.disk.journal` calls `append`, which returns a
`WriteRequest`. The shell carries that out, and the journal reports its end with `on_durable`.
Likewise, `eraft.net.disk_work` runs the log's `preparations` of new segments in a thread.

A record's *position* is its number in the log, and a *sequence* is the number of a segment file.
The *spare* segment is prepared, but not yet in use. A *retired* segment is no longer needed, and
its file waits to be recycled or removed. *Upkeep* means the items that the log adds to a record by
itself: checkpoints, and those of `eraft.storage.retention`.

A record is a list of *items*, each of which changes the logged state of one group or of the node. A
*checkpoint* repeats that state at the start of a segment. A group's *base* is the last entry that
was compacted away. The *retention* is the size of the old segments that are kept for followers.
"""

import errno
import logging
import secrets
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace

from eraft import limits
from eraft._impl import entry_log
from eraft._impl import wal as codec
from eraft.errors import DiskFull, InvariantViolation, LogCorrupt, ProtocolError, StorageError
from eraft.storage import wal_tail
from eraft.storage.entry_reader import read_entries
from eraft.storage.index import GroupIndex
from eraft.storage.items import Item, group_state_item
from eraft.storage.log_files import DiskFile, DiskFiles
from eraft.storage.log_recovery import Recovered, recover
from eraft.storage.retention import Compaction, first_retained
from eraft.storage.segments import (
    HEADER_BYTES,
    TEMPORARY_SUFFIX,
    Preparation,
    Segment,
    SegmentHeader,
    open_segment,
    segment_name,
)
from eraft.types import GroupState

COPIED_DIVISOR = 4
"""Copies of entries that groups still need take at most the retention divided by this number."""
LOAD_BYTES = 4 * limits.MIB
"""A replica that starts reads its entries in pieces of this size."""
LARGE_RECORD_BYTES = 8 * limits.KIB
"""If the records of a segment exceed this size on average, later segments are not filled with zeros
in advance. Such records use up segments so fast that writing the zeros would delay their syncs."""

_logger = logging.getLogger(__name__)


def _random_u64() -> int:
    return secrets.randbits(64)


@dataclass(slots=True, frozen=True)
class LogOptions:
    """How a node's log is kept.

    `store_id` has 32 hexadecimal digits and is in every segment. `segment_size_bytes` applies to
    segments made from now on. `retention_bytes` of segments are kept for followers that were away,
    and more only while something in them is needed. `random_u64` draws the salts, which clients
    must not be able to guess.
    """

    store_id: str
    segment_size_bytes: int = limits.SEGMENT_SIZE_BYTES
    retention_bytes: int = limits.LOG_RETENTION_BYTES
    random_u64: Callable[[], int] = _random_u64


def format_log(files: DiskFiles, options: LogOptions, states: Sequence[GroupState]) -> None:
    """Make a new log; if there are states, its first record bootstraps these groups.

    Raises:
        DiskFull: there is no disk space for the first segment.
        OSError: the disk fails otherwise.
    """
    _prepare(_preparation(options, 1, options.segment_size_bytes, 1, 1, 0), files)
    if states:
        log = WriteAheadLog.open(files, options)
        request = log.append([group_state_item(state) for state in states])
        request.file.pwrite(request.data, request.offset)
        request.file.sync()
        log.close()


class WriteRequest:
    """Write all of `data` to `file` at `offset`, sync the file, then report `position` durable.

    Requests are carried out one after the other, in the order in which they were made.
    """

    def __init__(self, file: DiskFile, offset: int, data: bytes, position: int) -> None:
        self.file = file
        self.offset = offset
        self.data = data
        self.position = position


class WriteAheadLog:
    """The log of all the node's groups, with an index of their entries.

    `append` makes one record of any number of items, atomic and in order. Positions count records
    from 1 and never repeat.
    """

    def __init__(self, files: DiskFiles, options: LogOptions, recovered: Recovered) -> None:
        """Take the result of `log_recovery.recover`; see `open`."""
        self.position = recovered.position
        """Position of the last record appended."""
        self.durable_position = recovered.position
        """Position up to which every record is known to be durable."""
        self.appended_bytes = 0
        """Size of all records appended since the log was opened."""
        self._index = recovered.index
        self._current = recovered.segments[-1]
        self._upkeep_due = True
        """Whether the next record may also have items of the log itself."""
        self._retires = False
        """Whether segments are retired once everything is durable."""
        self.options = options
        self.retention_bytes = options.retention_bytes
        """The present retention, which is less than that of `options` while the disk is short."""
        self._ends_segment = False
        """Whether the next record begins a new segment, even if it fits into the current one."""
        self.segments_awaited = 0
        """How often a segment had to be made on the spot because none was ready."""
        self._files = files
        self._segments = {segment.sequence: segment for segment in recovered.segments}
        # If the current segment has no record yet, the next record will be its first.
        self._current.first_position = self._current.first_position or self.position + 1
        self._spare = recovered.spare
        self._oldest_sequence = recovered.oldest_sequence
        self._oldest_position = recovered.oldest_position
        """The oldest segment that is not retired, and the position of its first record."""
        self._retired = recovered.retired
        self._compaction: Compaction | None = None
        """The pass over all groups that is under way, which finds the segments to retire."""
        self._compaction_due = True
        self._copy_due = False
        """Whether the next compaction may copy entries. Each `release` allows that once."""
        self._needed = self._oldest_sequence
        """Segments before this one can be retired once everything is durable."""
        self._preparing = False
        self._failing = False
        """Whether the last preparation has failed. Only the first failure in a row is logged."""
        self._retry_awaited = False
        """Whether preparations pause after a failure, until `retry_preparation` is called."""
        self._leftover: list[str] = []
        """The files of failed preparations, which the next one removes."""
        self._prepared = 0
        """The number of preparations so far, which makes their temporary names unique."""
        self._records_are_large = False

    @classmethod
    def open(cls, files: DiskFiles, options: LogOptions) -> "WriteAheadLog":
        """Recover the log: read all of it, repair a torn tail, index the entries.

        Raises:
            LogCorrupt: a record that had been durable cannot be read; the log is left as it is, and
                the node's replicas are quarantined.
            StorageError: the log is of a newer format or another store, or the disk fails.
        """
        try:
            return cls(files, options, recover(files, options.store_id))
        except OSError as error:
            raise StorageError(f"the log cannot be read: {error}") from error

    @property
    def groups(self) -> Mapping[int, GroupIndex]:
        """The logged state of each group: identity, hard state, first and last entry."""
        return self._index.groups

    @property
    def node(self) -> bytes:
        """Payload of the last NODE item, empty before the first."""
        return self._index.node

    @property
    def segments(self) -> int:
        """The number of segments on disk, spare and retired ones included."""
        return len(self._segments) + len(self._retired) + (self._spare is not None)

    @property
    def size_bytes(self) -> int:
        """The size of the segments on disk, spare and retired ones included."""
        segments = [*self._segments.values(), *self._retired]
        if self._spare:
            segments.append(self._spare)
        return sum(segment.size_bytes for segment in segments)

    @property
    def is_oversized(self) -> bool:
        """Whether the log is larger than its retention and the few segments allowed beyond that."""
        unretained_bytes = limits.UNRETAINED_SEGMENTS * self.options.segment_size_bytes
        return self.size_bytes > self.retention_bytes + unretained_bytes

    @property
    def tombstones(self) -> Mapping[int, int]:
        """By group: no replica with this id or a smaller one may be created on this node."""
        return self._index.tombstones

    def log_bytes(self, gid: int) -> int:
        """Return the approximate size of the group's entries in the log.

        0 for a group whose first record is still to come.
        """
        group = self._index.groups.get(gid)
        return group.log_bytes if group else 0

    def append(self, items: Sequence[Item]) -> WriteRequest:
        """Make the next record of the items (see `eraft.storage.items`).

        A record that does not fit into the segment goes to the next one. If that was not prepared
        in time it is made on the spot, which takes a moment. Items that the log itself adds, such
        as those of its compaction, precede the given ones.

        Raises:
            InvariantViolation: the items contradict the log, or there are none.
            LogCorrupt: an old record can no longer be read.
            DiskFull: a segment had to be made and there is no disk space for it.
            StorageError: a segment had to be made and the disk fails.
        """
        segment = self._current
        if (
            self._upkeep_due
            or not items
            or segment.end + codec.record_size(items) > segment.size_bytes
        ):
            return self._append_with_upkeep(items)
        return self._make_record(items)

    def on_durable(self, position: int) -> None:
        """Called when every record up to `position` is written and synced."""
        if not self.durable_position <= position <= self.position:
            raise InvariantViolation(
                f"log: position {position} reported durable, known is {self.durable_position} "
                f"and the last one is {self.position}"
            )
        self.durable_position = position
        if self._retires and position == self.position:
            self._retire()

    def _make_record(self, items: Sequence[Item]) -> WriteRequest:
        """Make a record that fits into the current segment."""
        segment = self._current
        offset = segment.end
        try:
            # Compiled code indexes the common items, and stops at the first other one.
            done = wal_tail.continue_logs(self._index.groups, items, 0, segment.sequence, offset)
            if done < len(items):
                self._index.add(items, segment.sequence, offset, done)
        except ProtocolError as error:
            raise InvariantViolation(f"log: {error}") from error
        position = self.position + 1
        data = codec.encode_record(
            segment.salt, segment.sequence, position, self.durable_position, items
        )
        self.position = position
        segment.end = offset + len(data)
        self.appended_bytes += len(data)
        return WriteRequest(segment.file, offset, data, position)

    def _append_with_upkeep(self, items: Sequence[Item]) -> WriteRequest:
        """Make a record that does not fit into the segment, or has items of the log itself."""
        if not items:
            raise InvariantViolation("log: a record without items")
        compaction = self._next_compaction()
        if compaction is not None:
            items = [*compaction.step(self.read), *items]
        fits = self._current.end + codec.record_size(items) <= self._current.size_bytes
        if self._ends_segment or not fits:
            self._ends_segment = False
            items = [*self._index.checkpoint(), *items]
            self._next_segment(codec.record_size(items))
            self._compaction_due = True
        request = self._make_record(items)
        if compaction is not None:
            compaction.on_indexed()
            if compaction.over:
                self._needed = compaction.needed
                self._compaction = None
                self._retires = self._needed > self._oldest_sequence
        self._upkeep_due = self._compaction_due or self._compaction is not None
        return request

    def release(self, released: Sequence[tuple[int, int, int]]) -> None:
        """Release the entries that the groups themselves no longer need.

        Call this after every finished flush of the state store, with (gid, generation, index) of
        every group: the last entry that was applied, and handed to the store, when the flush began.
        Released entries may be compacted; that happens with later records, as the retention
        requires. A group whose generation has changed since then is left out.

        Raises:
            InvariantViolation: an index is beyond the end of its log.
        """
        for gid, generation, index in released:
            group = self._index.groups.get(gid)
            if group is None or group.state.generation != generation:
                continue
            if index > group.last_index:
                raise InvariantViolation(
                    f"log of group {gid}: applied up to {index}, but it ends at {group.last_index}"
                )
            group.released = max(index, group.released or 0)
        self._compaction_due = self._copy_due = self._upkeep_due = True

    def hurry(self) -> None:
        """Let the next record begin a new segment, if many retired segments wait for removal.

        A retired file can be removed only once the header of the current segment says that it is
        not needed. So a log that gets few records would keep such files for long.
        """
        retired_bytes = sum(segment.size_bytes for segment in self._retired)
        if self._spare and retired_bytes > 2 * self.options.segment_size_bytes:
            self._ends_segment = self._upkeep_due = True

    def read(
        self, gid: int, first_index: int, last_index: int, limit_bytes: int
    ) -> tuple[bytes, int]:
        """Return encoded entries from `first_index` on, and the index of the last one.

        Return entries up to `last_index` that have at most `limit_bytes` together, but at least one
        entry. They have to be durable: this reads the disk.

        Raises:
            LogCompacted: `first_index` is at or below the group's base.
            LogCorrupt: a record can no longer be read.
            StorageError: the disk fails.
        """
        return self._read(self._index.groups[gid], first_index, last_index, limit_bytes)

    def _read(
        self, group: GroupIndex, first_index: int, last_index: int, limit_bytes: int
    ) -> tuple[bytes, int]:
        try:
            return read_entries(self._segments, group, first_index, last_index, limit_bytes)
        except (ProtocolError, InvariantViolation) as error:
            raise LogCorrupt(f"log of group {group.state.gid}: {error}") from error
        except OSError as error:
            raise StorageError(
                f"log of group {group.state.gid}: cannot be read: {error}"
            ) from error

    def load(self, gid: int, applied_index: int, applied_term: int) -> entry_log.EntryLog:
        """Return the entries after the last applied one, for a replica that starts.

        Earlier entries stay on disk, for `read`.

        Raises:
            LogCorrupt: the applied state and the log contradict each other.
            StorageError: the disk fails.
        """
        group = self._index.groups[gid]
        where = f"log of group {gid}"
        if not group.base_index <= applied_index <= group.last_index:
            raise LogCorrupt(
                f"{where}: the applied index {applied_index} is outside of the log, "
                f"which goes from {group.base_index} to {group.last_index}"
            )
        if group.hard_state.commit > group.last_index:
            raise LogCorrupt(
                f"{where}: entry {group.hard_state.commit} was committed, "
                f"but the log ends at {group.last_index}"
            )
        term = group.base_term
        # The log must have the applied entry in the same term. Read that entry to learn its term.
        if applied_index > group.base_index:
            blob, _ = self.read(gid, applied_index, applied_index, 0)
            probe = entry_log.EntryLog(applied_index - 1)
            probe.extend(applied_index, blob)
            term = probe.last_term
        if term != applied_term:
            raise LogCorrupt(
                f"{where}: entry {applied_index} was applied in term {applied_term}, "
                f"the log has it in term {term}"
            )
        return self._load(group, entry_log.EntryLog(applied_index, applied_term))

    def load_before_quarantine(self, gid: int) -> entry_log.EntryLog | None:
        """Return the log that a quarantined replica had, None if a part of it may be gone.

        Raises:
            LogCorrupt: a record can no longer be read.
            StorageError: the disk fails.
        """
        group = self._index.before_quarantine.get(gid)
        if group is None or group.missing or group.first_sequence not in self._segments:
            return None
        return self._load(group, entry_log.EntryLog(group.base_index, group.base_term))

    def _load(self, group: GroupIndex, log: entry_log.EntryLog) -> entry_log.EntryLog:
        """Add the rest of a group's entries to `log`, which ends with an earlier one."""
        while log.last_index < group.last_index:
            first = log.last_index + 1
            blob, _ = self._read(group, first, group.last_index, LOAD_BYTES)
            try:
                log.extend(first, blob)
            except ProtocolError as error:
                raise LogCorrupt(f"log of group {group.state.gid}: {error}") from error
        return log

    def preparations(self) -> list[Preparation]:
        """Return the preparations to run now, at most one; each is returned once.

        The caller runs it in a thread, then calls `on_prepared` or `on_prepare_failed`. After a
        failure there is none until `retry_preparation`.
        """
        if self._preparing or self._spare or self._retry_awaited:
            return []
        self._preparing = True
        return [self._preparation(self.options.segment_size_bytes)]

    def on_prepared(self, preparation: Preparation) -> None:
        """Called when `preparation.run` has made its segment."""
        self._preparing = False
        self._failing = False
        # The log may have made this segment on the spot meanwhile, and may be using it already.
        if self._spare is None and preparation.header.sequence == self._current.sequence + 1:
            self._spare = self._open(preparation.header.sequence)

    def on_prepare_failed(self, preparation: Preparation, error: Exception) -> None:
        """Called when `preparation.run` has failed; `retry_preparation` allows another attempt."""
        self._preparing = False
        self._retry_awaited = True
        self._leftover += [*preparation.removed, preparation.recycled, preparation.temporary]
        if not self._failing:
            _logger.error("log segment %s cannot be prepared: %s", preparation.name, error)
        self._failing = True

    def retry_preparation(self) -> None:
        """Allow another preparation after a failure; call this about once a second."""
        self._retry_awaited = False

    def close(self) -> None:
        """Close the files; nothing is written or synced."""
        for segment in self._segments.values():
            segment.file.close()
        if self._spare:
            self._spare.file.close()

    def _next_compaction(self) -> Compaction | None:
        """Return the compaction that is due or under way, None if there is none.

        None also while a record is not durable, since a compaction reads entries.
        """
        if self.durable_position != self.position:
            return None
        if self._compaction is None and self._compaction_due:
            self._compaction = Compaction(
                self._index,
                first_retained(self._segments, self.retention_bytes),
                self._current.sequence,
                self.options.retention_bytes // COPIED_DIVISOR,
                copy=self._copy_due,
            )
            self._compaction_due = self._copy_due = False
        return self._compaction

    def _retire(self) -> None:
        """Retire the segments that are no longer needed, once everything is durable."""
        for sequence in range(self._oldest_sequence, self._needed):
            segment = self._segments.pop(sequence)
            segment.file.close()
            self._retired.append(segment)
        self._oldest_sequence = self._needed
        self._retires = False
        self._oldest_position = self._segments[self._needed].first_position

    def _next_segment(self, size: int) -> None:
        """Switch to the next segment; make it on the spot if it is not ready or too small."""
        sequence = self._current.sequence + 1
        segment = self._spare
        while segment is None or segment.size_bytes < HEADER_BYTES + size:
            if segment is not None:
                segment.file.close()
            self.segments_awaited += 1
            _logger.warning(
                "no spare log segment is ready: writes wait while %s is created",
                segment_name(sequence),
            )
            needed = max(self.options.segment_size_bytes, HEADER_BYTES + size)
            try:
                preparation = self._preparation(needed, replaces=segment is not None)
                _prepare(replace(preparation, urgent=True), self._files)
            except OSError as error:
                raise StorageError(f"a log segment cannot be made: {error}") from error
            segment = self._open(sequence)
        # The mean size of the records in the segment that ends decides how later ones are prepared:
        # see LARGE_RECORD_BYTES.
        records = self.position + 1 - self._current.first_position
        self._records_are_large = self._current.end > records * LARGE_RECORD_BYTES
        segment.first_position = self.position + 1
        self._spare = None
        self._segments[sequence] = segment
        self._current = segment

    def _preparation(self, size_bytes: int, replaces: bool = False) -> Preparation:
        """Return the preparation of the next segment, in a retired file if there is one."""
        recycled = ""
        removed = [name for name in self._leftover if name]
        self._leftover = []
        # Only the retired segments before `marked` may go. After a crash, recovery may begin at the
        # segment that the current header names.
        marked = self._current.oldest_sequence
        for segment in self._retired:
            if segment.sequence < marked and segment.size_bytes == size_bytes and not recycled:
                recycled = segment.file.name
            elif segment.sequence < marked:
                removed.append(segment.file.name)
        self._retired = [segment for segment in self._retired if segment.sequence >= marked]
        self._prepared += 1
        return _preparation(
            self.options,
            self._current.sequence + 1,
            size_bytes,
            self._oldest_sequence,
            self._oldest_position,
            self._prepared,
            recycled,
            tuple(removed),
            replaces,
            urgent=self._records_are_large,
        )

    def _open(self, sequence: int) -> Segment:
        try:
            return open_segment(self._files, sequence, self.options.store_id)[0]
        except OSError as error:
            raise StorageError(f"{segment_name(sequence)} cannot be opened: {error}") from error


def _preparation(
    options: LogOptions,
    sequence: int,
    size_bytes: int,
    oldest_sequence: int,
    oldest_position: int,
    number: int,
    recycled: str = "",
    removed: tuple[str, ...] = (),
    replaces: bool = False,
    urgent: bool = False,
) -> Preparation:
    """Return the preparation of a segment; `number` distinguishes attempts at the same segment."""
    header = SegmentHeader(
        store_id=options.store_id,
        sequence=sequence,
        # Never 0: the unused part of a segment consists of zeros.
        salt=options.random_u64() | 1,
        size_bytes=max(size_bytes, HEADER_BYTES),
        oldest_sequence=oldest_sequence,
        oldest_position=oldest_position,
    )
    temporary = f"{segment_name(sequence)}.{number}{TEMPORARY_SUFFIX}"
    return Preparation(header, temporary, recycled, removed, replaces, urgent)


def _prepare(preparation: Preparation, files: DiskFiles) -> None:
    """Run a preparation; DiskFull if there is no disk space for it."""
    try:
        preparation.run(files)
    except OSError as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT):
            raise DiskFull(f"no room for log segment {preparation.name}: {error}") from error
        raise
