"""Crash recovery of the write-ahead log: valid records, a torn tail, or corruption.

`WriteAheadLog.open` calls `recover` at each start. It reads all records that are still needed, and
builds the log's index. A record's *position* is its number in the log. A *torn tail* consists of
the last records, which a crash interrupted before they were durable.

Reading can begin at any segment, because the first record of a segment sums up all earlier
segments. That record begins with NODE, all TOMBSTONEs and a CHECKPOINT of each group. The first
CHECKPOINT that is read may name entries in segments that are gone. That is valid if a later COMPACT
or COPY covers those entries. Every later CHECKPOINT has to agree with what was read.

The log consists of *segment* files, and a *sequence* is the number of a segment. Each segment has a
random *salt*, which the header of each of its records repeats. NODE, CHECKPOINT and the other names
in capitals are kinds of the items in a record: see `eraft.storage.items`.
"""

import itertools
import logging
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass
from mmap import mmap

from eraft._impl import wal as codec
from eraft.errors import InvariantViolation, LogCorrupt, ProtocolError
from eraft.storage.index import LogIndex
from eraft.storage.items import Item
from eraft.storage.log_files import DiskFiles, fill_with_zeros
from eraft.storage.segments import (
    HEADER_BYTES,
    TEMPORARY_SUFFIX,
    Segment,
    SegmentHeader,
    open_segment,
    segment_name,
    segment_sequence,
)

_logger = logging.getLogger(__name__)

PADDING_BYTES = 1
"""Before Python 3.11.5 `mmap.find` reads one byte too many, which may be on a page that is not
mapped (https://github.com/python/cpython/issues/105235)."""


@dataclass(slots=True)
class Recovered:
    """The log as recovery has left it.

    The next record goes to `segments[-1].end` and follows position `position`. `spare` is the
    segment after it, if one was prepared already. Segments in `retired` are closed and not needed,
    but the header of the last segment in use still refers to them.
    """

    segments: list[Segment]
    spare: Segment | None
    retired: list[Segment]
    index: LogIndex
    position: int
    oldest_sequence: int
    oldest_position: int


@dataclass(slots=True)
class _Record:
    segment: Segment
    offset: int
    end: int
    position: int
    """0 if the header is damaged."""
    durable: int
    """The position up to which all records were durable when this one was written."""
    items: list[Item] | None
    """None if only the header is valid, or not even that."""


def recover(files: DiskFiles, store_id: str) -> Recovered:
    """Read all segments, tell corruption from a torn tail, and repair the tail.

    Positions are consecutive, so a record that cannot be read leaves a gap, wherever it was. Each
    record's header says up to which position all records were durable when it was written. If any
    valid header covers the gap, a durable record is lost: that is corruption. Otherwise nobody was
    told that the missing record was durable. It and all records after it are a torn tail, which is
    overwritten with zeros. All records that are kept are durable afterwards.

    Two kinds of damage cannot be told from a torn tail, because no later header covers them: a
    damaged last record, and the loss of the end of the newest segment with all its headers.

    Raises:
        LogCorrupt: a record that had been durable, a header or a whole segment is missing or
            damaged. No segment was changed.
        StorageError: the log is of a newer format or of another store.
        OSError: the disk cannot be read or written.
    """
    opened = _open_segments(files, store_id)
    try:
        # Each header names the oldest segment that was still needed when it was written. Reading
        # begins at the highest of these.
        newest = max((header for _, header in opened), key=lambda header: header.oldest_sequence)
        needed = [segment for segment, _ in opened if segment.sequence >= newest.oldest_sequence]
        for sequence, segment in enumerate(needed, newest.oldest_sequence):
            if segment.sequence != sequence:
                raise LogCorrupt(f"log segment {segment_name(sequence)} is missing")
        reader = _Reader(newest.oldest_position, needed[0])
        needed[0].file.read_ahead()
        for segment, following in itertools.zip_longest(needed, needed[1:]):
            if following is not None:
                following.file.read_ahead()  # while the CPU is busy with this one
            reader.read(segment)
        reader.check_durable()
        reader.index.check_complete()
        reader.repair(needed)
        unneeded = [segment for segment, _ in opened[: -len(needed)]]
        return _arrange(files, needed, unneeded, reader, newest)
    except BaseException:
        for segment, _ in opened:
            segment.file.close()
        raise


class _Reader:
    """Reads the segments one after the other and indexes their valid records."""

    def __init__(self, oldest_position: int, oldest: Segment) -> None:
        self.index = LogIndex()
        self.expected = oldest_position
        """The position that the next record must have."""
        self.last = oldest
        """The segment that holds the last valid record."""
        self._proven = 0
        """The highest position that any header has declared durable."""
        self._unproven: deque[_Record] = deque()
        """The valid records after that position, which `repair` writes again."""
        self._begun_to: dict[int, int] = {}
        """By segment: the offset up to which it has records, whole or damaged."""
        self._gap = ""
        """The part of an error message that describes the first gap, "" while there is no gap."""
        self._data = mmap(-1, 1)
        """The buffer for the current segment and a byte of padding. It is aligned to a page, and is
        reused for all segments. Mapping new pages, or copying to an unaligned address, would take
        the kernel longer than the read itself."""

    def read(self, segment: Segment) -> None:
        """Index the records of the next segment."""
        if len(self._data) != segment.size_bytes + PADDING_BYTES:
            self._data = mmap(-1, segment.size_bytes + PADDING_BYTES)
        with memoryview(self._data) as whole, whole[: segment.size_bytes] as view:
            segment.file.pread_into(view, 0)
        for record in _records(self._data, segment):
            header_end = record.offset + codec.RECORD_HEADER_BYTES
            self._begun_to[segment.sequence] = max(record.end, header_end)
            # A damaged header says nothing. After a gap, valid headers are still read, because they
            # may prove that the missing record was durable.
            if record.position == 0:
                continue
            self._proven = max(self._proven, record.durable)
            if not self._gap and record.position == self.expected:
                if record.items is not None:
                    self._add(record, record.items)
            elif not self._gap:
                self._gap = (
                    f", but found record {record.position} at offset {record.offset} "
                    f"of segment {segment.file.name}"
                )
            while self._unproven and self._unproven[0].position <= self._proven:
                self._unproven.popleft()

    def check_durable(self) -> None:
        """Raise LogCorrupt if a missing record is known to have been durable."""
        if self._proven >= self.expected:
            raise LogCorrupt(
                f"log segment {self.last.file.name}: no record {self.expected} at offset "
                f"{self.last.end}{self._gap}; a later record says that records "
                f"up to {self._proven} had been durable"
            )

    def repair(self, segments: list[Segment]) -> None:
        """Overwrite the torn tail with zeros, and make all valid records durable.

        Zeros are necessary: a new record could end where an old torn one begins, which would then
        be valid. Bytes behind the last header with this segment's salt can stay: a recycled file is
        full of them.

        Records that no header proves to be durable are written again: after a failed sync the
        kernel may hold them as clean pages that never reached the disk, and another sync alone
        would do nothing.
        """
        touched: dict[int, Segment] = {}
        for record in self._unproven:
            file = record.segment.file
            file.pwrite(file.pread(record.end - record.offset, record.offset), record.offset)
            touched[record.segment.sequence] = record.segment
        for segment in segments:
            used = self._begun_to.get(segment.sequence, 0)
            if segment.sequence < self.last.sequence or used <= segment.end:
                continue
            _logger.warning(
                "log segment %s: a torn tail of %d bytes at offset %d is dropped",
                segment.file.name,
                used - segment.end,
                segment.end,
            )
            fill_with_zeros(segment.file, used, segment.end)
            touched[segment.sequence] = segment
        for segment in touched.values():
            segment.file.sync()

    def _add(self, record: _Record, items: list[Item]) -> None:
        """Index a valid record; LogCorrupt if it contradicts the log before it."""
        try:
            self.index.add(items, record.segment.sequence, record.offset)
        except (InvariantViolation, ProtocolError) as error:
            raise LogCorrupt(
                f"log segment {record.segment.file.name}: record {record.position} at offset "
                f"{record.offset}: {error}"
            ) from error
        # `repair` needs only the place of the record, so its items can be freed.
        record.items = None
        if not record.segment.first_position:
            record.segment.first_position = record.position
        self.expected += 1
        self.last = record.segment
        self.last.end = record.end
        self._unproven.append(record)


def _open_segments(files: DiskFiles, store_id: str) -> list[tuple[Segment, SegmentHeader]]:
    """Open all segments in order; remove the files of unfinished preparations."""
    sequences = []
    for name in files.names():
        sequence = segment_sequence(name)
        if sequence is not None:
            sequences.append(sequence)
        elif name.endswith(TEMPORARY_SUFFIX):
            files.remove(name)
    if not sequences:
        raise LogCorrupt("the log has no segments")
    opened: list[tuple[Segment, SegmentHeader]] = []
    try:
        opened.extend(open_segment(files, sequence, store_id) for sequence in sorted(sequences))
    except BaseException:
        for segment, _ in opened:
            segment.file.close()
        raise
    return opened


def _arrange(
    files: DiskFiles,
    segments: list[Segment],
    unneeded: list[Segment],
    reader: _Reader,
    newest: SegmentHeader,
) -> Recovered:
    """Separate the segments in use from the spare one after them and the retired ones before them.

    The newest header can be that of a prepared segment that is removed here. So a segment is
    removed only if the header of the last segment in use does not refer to it either.
    """
    retired = []
    for segment in unneeded:
        if segment.sequence < reader.last.oldest_sequence:
            _remove(files, segment)
        else:
            segment.file.close()
            retired.append(segment)
    used = [segment for segment in segments if segment.sequence <= reader.last.sequence]
    unused = segments[len(used) :]
    # The first unused segment becomes the spare one. The others are removed from the last one
    # backwards, so that a crash leaves no gap in the sequences.
    for segment in reversed(unused[1:]):
        _remove(files, segment)
    return Recovered(
        segments=used,
        spare=unused[0] if unused else None,
        retired=retired,
        index=reader.index,
        position=reader.expected - 1,
        oldest_sequence=newest.oldest_sequence,
        oldest_position=newest.oldest_position,
    )


def _remove(files: DiskFiles, segment: Segment) -> None:
    segment.file.close()
    files.remove(segment.file.name)


def _records(data: mmap, segment: Segment) -> Iterator[_Record]:
    """Yield every record that was begun in a segment, also those after damaged bytes.

    After damaged bytes the next record is found by the segment's salt, which is in every record's
    header and nowhere else. The position is 0 where the header is damaged.
    """
    salt = segment.salt.to_bytes(8, "little")
    offset = HEADER_BYTES
    while True:
        status, position, durable, items, end = codec.scan(
            data, offset, segment.salt, segment.sequence
        )
        if status == codec.VALID:
            yield _Record(segment, offset, end, position, durable, items)
            offset = end
            continue
        if data[offset + codec.SALT_OFFSET : offset + codec.RECORD_HEADER_BYTES] == salt:
            yield _Record(segment, offset, offset, position, durable, None)
        found = data.find(salt, offset + codec.SALT_OFFSET + 1, segment.size_bytes)
        if found < 0:
            return
        offset = found - codec.SALT_OFFSET
