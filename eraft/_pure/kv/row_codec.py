"""The rows of keys, and the digest of their changes.

The row of a key (integers big-endian): prefix (generation and kind), u16
bucket, u32 crc32(key), key -> u8 flags, u64 version (index of the last
write), u64 expiry time in ms (0 for none), u64 for each further field, value.
The lower 3 bits of the flags are the type of the value, 0 for a string, and the
next one says that the value refers to other rows. Each of the upper 4 says that
there is a further field, in the order of the bits. So this module finds the
value of any row without knowing its type or its fields.
`eraft.shardkv.types.value_types` defines those.

The digest of a replica's changes is the CRC-32 of all changes in their order.
Each change is `u32 size of the key, u32 size of the row` (little-endian, 2**32-1
for a deletion), key, row. The key is without its generation, which differs
between replicas. The deletion of a range has its first key as the key, and as the row
`deleted up to ` and the key that ends it, also without the generation.
"""

import struct
from typing import Final
from zlib import crc32

from eraft._pure.wire.hashing import bucket_of
from eraft.errors import InvariantViolation

__all__ = [
    "FIELD_BYTES",
    "ROW_HEADER_BYTES",
    "data_key",
    "decode_header",
    "decode_row",
    "digest_change",
    "encode_row",
    "patch_row",
    "sorted_rows",
    "value_at",
]


ROW_HEADER_BYTES: Final = 17
"""The size of a header without further fields."""
FIELD_BYTES: Final = 8
KEY_HEADER: Final = struct.Struct(">HI")
"""Bucket and checksum of a key, which are before it in the key of its row."""

_ROW = struct.Struct(">BQQ")
_SIZES = struct.Struct("<II")
_DELETED = 2**32 - 1
_GENERATION_BYTES = 4


def data_key(prefix: bytes, key: bytes | bytearray | memoryview) -> bytes:
    """Return the row key of a client's key; `prefix` is generation and kind."""
    return b"".join((prefix, KEY_HEADER.pack(bucket_of(key), crc32(key)), key))


def encode_row(version: int, expiry_ms: int, value: bytes | bytearray | memoryview) -> bytes:
    """Return the row of a string; OverflowError if a number does not fit 64 bits."""
    try:
        return b"".join((_ROW.pack(0, version, expiry_ms), value))
    except struct.error:
        raise OverflowError(f"version {version} or deadline {expiry_ms} is not a u64") from None


def value_at(flags: int) -> int:
    """Return where the value begins in a row with these flags."""
    return ROW_HEADER_BYTES + FIELD_BYTES * (flags >> 4).bit_count()


def decode_header(row: bytes | bytearray | memoryview) -> tuple[int, int, int]:
    """Return flags, version and expiry time in ms (0 for none) of a row, or of just its header.

    Raises:
        InvariantViolation: the store holds something that is not a row.
    """
    if len(row) < ROW_HEADER_BYTES:
        raise InvariantViolation(f"a row has at least {ROW_HEADER_BYTES} bytes, not {len(row)}")
    flags, version, expiry_ms = _ROW.unpack_from(row)
    return flags, version, expiry_ms


def decode_row(row: bytes | bytearray | memoryview) -> tuple[int, int, bytes]:
    """Return version, expiry time in ms (0 for none) and value of a row, whatever its type.

    Raises:
        InvariantViolation: the store holds something that is not a row.
    """
    start = _value_start(row)
    _, version, expiry_ms = _ROW.unpack_from(row)
    return version, expiry_ms, bytes(row[start:])


def _value_start(row: bytes | bytearray | memoryview) -> int:
    start = value_at(decode_header(row)[0])
    if len(row) < start:
        raise InvariantViolation(f"a row of these flags has at least {start} bytes, not {len(row)}")
    return start


def patch_row(
    row: bytes, version: int, expiry_ms: int, offset: int, patch: bytes | bytearray | memoryview
) -> bytes:
    """Return the row with `patch` written at `offset` of its value; zeros fill a gap.

    Type and further fields stay. The value is copied once, however large it is.

    Raises:
        InvariantViolation: the store holds something that is not a row.
        OverflowError: a number does not fit 64 bits.
        ValueError: the offset is negative.
    """
    start = _value_start(row)
    if offset < 0:
        raise ValueError(f"a patch at offset {offset}")
    header = row[:1] + encode_row(version, expiry_ms, row[ROW_HEADER_BYTES:start])[1:]
    value = memoryview(row)[start:]
    gap = bytes(max(offset - len(value), 0))
    return b"".join((header, value[:offset], gap, patch, value[offset + len(patch) :]))


def digest_change(digest: int, key: bytes, row: bytes | None) -> int:
    """Return the digest after one more change: the new row at a full key, None if deleted.

    `digest` covers all earlier changes; it is 0 at the start.
    """
    size = len(key) - _GENERATION_BYTES
    if size < 0:
        raise ValueError(f"a key begins with a generation, but it has only {len(key)} bytes")
    sizes = _SIZES.pack(size, _DELETED if row is None else len(row))
    return crc32(b"".join((sizes, key[_GENERATION_BYTES:], row or b"")), digest)


def sorted_rows(
    rows: dict[bytes, bytes | None], start: bytes = b"", end: bytes | None = None
) -> tuple[list[bytes], list[bytes | None]]:
    """Return the keys with start <= key < end in order, and the row of each.

    The result is two lists, because thousands of tuples would keep the garbage collector busy.
    """
    keys = sorted([key for key in rows if start <= key and (end is None or key < end)])
    return keys, [rows[key] for key in keys]
