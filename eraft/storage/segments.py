"""Segments: the files that the write-ahead log is divided into.

A segment is complete before it gets its name: it has its header and its full length, and is synced.
So a crash never leaves a segment without a valid header, or one shorter than its header says.

The name of the file is the segment's sequence, in 16 digits, and `.log`. The header has 4096 bytes,
of which these are used (integers are little-endian):

    8 bytes `eraftlog`, u32 format version, 16 bytes store id, u64 sequence, u64 salt (random),
    u64 size of the file, u64 sequence of the oldest segment that was needed when this one was
    prepared, u64 position of the first record there, u32 CRC-32 of all this

Records begin after the header and follow each other without gaps. The first byte that does not
belong to a valid record ends them. Behind it are zeros, or in a recycled file old records.

A segment may be recycled once nothing in it is needed. It gets a new sequence and a new salt, so
that the records of its earlier use are no longer valid.

Each header has an `oldest_sequence`: the oldest segment that was needed when that header was made.
Recovery begins at the highest `oldest_sequence` of all headers. So a file may be removed or
recycled only once the durable header of another segment says that it is not needed. A recycled file
is renamed before its header is overwritten.

`WriteAheadLog` plans each new segment as a `Preparation`, which `eraft.net.disk_work` runs in a
thread.

The *sequence* is the number of a segment, and a *position* is the number of a record in the whole
log. Each record repeats the salt of its segment, and is valid only if the two agree. A *spare*
segment is prepared, but not yet in use.
"""

import contextlib
import struct
import zlib
from dataclasses import dataclass

from eraft import limits
from eraft.errors import LogCorrupt, StorageError
from eraft.storage.log_files import DiskFile, DiskFiles, fill_with_zeros

FORMAT_VERSION = 1
HEADER_BYTES = 4096
"""A page of its own: writing records never rewrites the header."""
SYNC_BYTES = 1 * limits.MIB
"""A preparation syncs after so many bytes: one large sync would delay the log writer by 20 ms."""
SUFFIX = ".log"
TEMPORARY_SUFFIX = ".tmp"

_MAGIC = b"eraftlog"
_HEADER = struct.Struct("<8sI16sQQQQQ")
_CHECKSUM = struct.Struct("<I")
HEADER_USED_BYTES = _HEADER.size + _CHECKSUM.size


@dataclass(slots=True, frozen=True)
class SegmentHeader:
    """The header of a segment.

    `oldest_sequence` is the oldest segment that was still needed when this one was prepared,
    `oldest_position` the position of the first record there.
    """

    store_id: str
    sequence: int
    salt: int
    size_bytes: int
    oldest_sequence: int
    oldest_position: int


@dataclass(slots=True)
class Segment:
    """A segment in use or ready for use.

    `oldest_sequence` is copied from its header. `end` is the offset of the next record.
    `first_position` is the position of its first record, even if that record is still to come; it
    is 0 in a spare segment.
    """

    file: DiskFile
    sequence: int
    salt: int
    size_bytes: int
    oldest_sequence: int
    end: int = HEADER_BYTES
    first_position: int = 0


@dataclass(slots=True, frozen=True)
class Preparation:
    """The task to prepare one segment, which runs off the event loop.

    `recycled` names the segment whose file is used again, "" for a new file. `removed` names the
    files to remove, which no header refers to any longer.

    With `replaces`, the segment takes the place of an unused one with the same name. The old file
    must not be removed first, because all other headers may have an `oldest_sequence` whose file is
    gone. After a crash in between, recovery would then look for that file.

    `urgent` is for a segment that the log waits for, or soon will. Its disk space is reserved,
    not written, so records take longer to sync.
    """

    header: SegmentHeader
    temporary: str
    recycled: str = ""
    removed: tuple[str, ...] = ()
    replaces: bool = False
    urgent: bool = False

    @property
    def name(self) -> str:
        """The name of the segment's file."""
        return segment_name(self.header.sequence)

    def run(self, files: DiskFiles) -> None:
        """Make the segment, durably. A file that has its name stays, unless `replaces` is set.

        It may be run again after an error.

        Raises:
            OSError: the disk is full or fails. The temporary file is removed if that is still
                possible.
        """
        try:
            for name in self.removed:
                with contextlib.suppress(FileNotFoundError):
                    files.remove(name)
            self._fill(files)
            if self.replaces:
                files.rename(self.temporary, self.name)
            else:
                files.publish(self.temporary, self.name)
        except OSError:
            with contextlib.suppress(OSError):
                files.remove(self.temporary)
            raise

    def _fill(self, files: DiskFiles) -> None:
        """Make the file under its temporary name."""
        recycled = False
        if self.recycled:
            with contextlib.suppress(FileNotFoundError):
                files.rename(self.recycled, self.temporary)
                recycled = True
        file = files.open(self.temporary) if recycled else files.create(self.temporary)
        try:
            file.pwrite(encode_header(self.header), 0)
            # A recycled file needs no zeros, because its old records have another salt. It is long
            # enough, because the log recycles only a file of the same size.
            done = self.header.size_bytes if recycled else HEADER_BYTES
            if self.urgent:
                file.reserve(self.header.size_bytes)
                done = self.header.size_bytes
            while done < self.header.size_bytes:
                end = min(done + SYNC_BYTES, self.header.size_bytes)
                fill_with_zeros(file, end, done)
                file.sync()
                done = end
            file.sync()
        finally:
            file.close()


def segment_name(sequence: int) -> str:
    """Return the file name of a segment."""
    return f"{sequence:016d}{SUFFIX}"


def segment_sequence(name: str) -> int | None:
    """Return the sequence in a segment's file name, None if the file is not a segment."""
    digits = name.removesuffix(SUFFIX)
    if len(digits) != 16 or not digits.isascii() or not digits.isdigit():
        return None
    return int(digits) if name == segment_name(int(digits)) else None


def encode_header(header: SegmentHeader) -> bytes:
    """Return the first HEADER_BYTES of a segment."""
    packed = _HEADER.pack(
        _MAGIC,
        FORMAT_VERSION,
        bytes.fromhex(header.store_id),
        header.sequence,
        header.salt,
        header.size_bytes,
        header.oldest_sequence,
        header.oldest_position,
    )
    return (packed + _CHECKSUM.pack(zlib.crc32(packed))).ljust(HEADER_BYTES, b"\0")


def open_segment(files: DiskFiles, sequence: int, store_id: str) -> tuple[Segment, SegmentHeader]:
    """Open the segment and check its header.

    Raises:
        LogCorrupt: the header is damaged, or the file is shorter than it says.
        StorageError: it has another format version, or is of another store.
    """
    file = files.open(segment_name(sequence))
    try:
        header = _read_header(file, sequence, store_id)
    except BaseException:
        file.close()
        raise
    segment = Segment(file, sequence, header.salt, header.size_bytes, header.oldest_sequence)
    return segment, header


def _read_header(file: DiskFile, sequence: int, store_id: str) -> SegmentHeader:
    packed = file.pread(HEADER_USED_BYTES, 0)
    where = f"log segment {file.name}"
    if len(packed) < HEADER_USED_BYTES or packed[: len(_MAGIC)] != _MAGIC:
        raise LogCorrupt(f"{where}: damaged header: it does not begin like a segment")
    (checksum,) = _CHECKSUM.unpack_from(packed, _HEADER.size)
    if checksum != zlib.crc32(packed[: _HEADER.size]):
        raise LogCorrupt(f"{where}: damaged header: checksum mismatch")
    _, version, store, own_sequence, salt, size_bytes, oldest, position = _HEADER.unpack_from(
        packed
    )
    if version != FORMAT_VERSION:
        raise StorageError(
            f"{where}: format version {version}, this program knows {FORMAT_VERSION}"
        )
    if store.hex() != store_id:
        raise StorageError(f"{where}: belongs to store {store.hex()}, not to {store_id}")
    if own_sequence != sequence:
        raise LogCorrupt(f"{where}: its header says that it is segment {own_sequence}")
    if file.size() < size_bytes:
        raise LogCorrupt(f"{where}: {file.size()} bytes long instead of {size_bytes}")
    return SegmentHeader(store_id, sequence, salt, size_bytes, oldest, position)
