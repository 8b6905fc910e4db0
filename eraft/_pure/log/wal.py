"""Records of the write-ahead log.

One record is one sync, and atomic. It holds everything that a turn persists for all groups (group
commit). A record is a header, a body of items and zeros up to a multiple of 8 bytes. Header,
little-endian: u32 CRC-32 of the rest of the header, u32 CRC-32 of the body, u32 length of the body,
u32 item count, u64 segment sequence, u64 position of the record in the log (1, 2, 3...), u64
position that was known to be durable when the record was written, u64 salt of the segment. Both
checksums start from the salt. A salt is never visible outside the node, so bytes that a client
wrote cannot pass for a record, wherever a reader happens to look. Neither can a record that is left
from an earlier use of the file.

An item is u32 gid, u8 kind, u64 first index, u32 length, payload. The first index is
0 where the kind does not use it. `eraft.storage.items` describes the payloads.
"""

import struct
import zlib
from collections.abc import Sequence
from mmap import mmap

__all__ = [
    "BAD_BODY",
    "BAD_HEADER",
    "BAD_ITEMS",
    "CHECKPOINT",
    "COMPACT",
    "COPY",
    "EMPTY",
    "ENTRIES",
    "GROUP_STATE",
    "HARD_STATE",
    "ITEM_HEADER_BYTES",
    "NODE",
    "RECORD_ALIGN_BYTES",
    "RECORD_HEADER_BYTES",
    "SALT_OFFSET",
    "TOMBSTONE",
    "VALID",
    "encode_record",
    "record_size",
    "scan",
]


GROUP_STATE = 1
"""Identity and base of a replica; replaces all earlier items of its group."""
HARD_STATE = 2
"""Term, vote and commit index."""
ENTRIES = 3
"""Encoded entries that replace the group's log from the item's first index on."""
NODE = 4
"""State of the node itself, not of a group; replaces the earlier NODE item."""
CHECKPOINT = 5
"""State of a replica after all earlier segments, up to the item's first index."""
COMPACT = 6
"""The item's first index is the group's new base; the payload has the base's term."""
TOMBSTONE = 7
"""The group's replica ids up to the item's first index never come back on this node."""
COPY = 8
"""A copy of entries from the item's first index on; unlike ENTRIES, it keeps all later entries."""

VALID = 0
EMPTY = 1
"""Zeros, or no room for a header: nothing was written here."""
BAD_HEADER = 2
BAD_BODY = 3
BAD_ITEMS = 4

RECORD_HEADER_BYTES = 48
ITEM_HEADER_BYTES = 17
RECORD_ALIGN_BYTES = 8
SALT_OFFSET = 40
"""Where the salt is in a record's header; a search for the salt finds records."""

_HEADER = struct.Struct("<IIIIQQQQ")
_ITEM = struct.Struct("<IBQI")
_NO_RECORD = bytes(RECORD_HEADER_BYTES)

Item = tuple[int, int, int, bytes]
"""gid, kind, first index, payload."""
Scanned = tuple[int, int, int, list[Item], int]
"""VALID, EMPTY or a BAD_ status, position, durable position, items, offset after the record."""


def record_size(items: Sequence[Item]) -> int:
    """Return the size of the record that `encode_record` makes of the items."""
    size = RECORD_HEADER_BYTES + ITEM_HEADER_BYTES * len(items)
    for item in items:
        size += len(item[3])
    return -(-size // RECORD_ALIGN_BYTES) * RECORD_ALIGN_BYTES


def encode_record(
    salt: int, segment_seq: int, position: int, durable_position: int, items: Sequence[Item]
) -> bytes:
    """Return a whole record; payloads may be any bytes-like objects."""
    parts: list[bytes] = []
    for gid, kind, first_index, payload in items:
        parts.append(_ITEM.pack(gid, kind, first_index, len(payload)))
        parts.append(payload)
    body = b"".join(parts)
    seed = _seed(salt)
    header = _HEADER.pack(
        0,
        zlib.crc32(body, seed),
        len(body),
        len(items),
        segment_seq,
        position,
        durable_position,
        salt,
    )
    checksum = zlib.crc32(header[4:], seed).to_bytes(4, "little")
    padding = bytes(-len(body) % RECORD_ALIGN_BYTES)
    return b"".join((checksum, header[4:], body, padding))


def scan(buffer: bytes | mmap, offset: int, salt: int, segment_seq: int) -> Scanned:
    """Return the record at `offset`, or why there is no valid one.

    Without a valid record, the items are empty, the last value is `offset`
    itself, and the positions are 0. Only with BAD_BODY the positions are those of
    the header, whose own checksum is right. Damaged bytes never raise an error.
    """
    end = offset + RECORD_HEADER_BYTES
    header = bytes(buffer[offset:end])
    if len(header) < RECORD_HEADER_BYTES or header == _NO_RECORD:
        return EMPTY, 0, 0, [], offset
    fields = _HEADER.unpack(header)
    checksum, body_checksum, length, count, sequence, position, durable, own_salt = fields
    seed = _seed(salt)
    if (
        own_salt != salt
        or sequence != segment_seq
        or checksum != zlib.crc32(header[4:], seed)
        or length > len(buffer) - end
    ):
        return BAD_HEADER, 0, 0, [], offset
    body = bytes(buffer[end : end + length])
    if zlib.crc32(body, seed) != body_checksum:
        return BAD_BODY, position, durable, [], offset
    items = _items(body, count)
    if items is None:
        return BAD_ITEMS, 0, 0, [], offset
    return VALID, position, durable, items, end + length + -length % RECORD_ALIGN_BYTES


def _seed(salt: int) -> int:
    """Return the value that the checksums of a segment start from."""
    return (salt ^ salt >> 32) & 0xFFFFFFFF


def _items(body: bytes, count: int) -> list[Item] | None:
    """Return the items of a body, None if they do not fill it exactly."""
    items: list[Item] = []
    offset = 0
    for _ in range(count):
        start = offset + ITEM_HEADER_BYTES
        if start > len(body):
            return None
        gid, kind, first_index, length = _ITEM.unpack_from(body, offset)
        offset = start + length
        if offset > len(body):
            return None
        items.append((gid, kind, first_index, body[start:offset]))
    return items if offset == len(body) else None
