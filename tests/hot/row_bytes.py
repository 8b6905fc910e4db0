"""Rows, their keys and digested changes, byte by byte."""

import struct
import zlib

PREFIX = b"\0\0\0\7\3"
EXPIRY_PREFIX = b"\0\0\0\7\6"
FOO = 12182  # CLUSTER KEYSLOT foo


def row(version: int, expiry_ms: int, value: bytes) -> bytes:
    return struct.pack(">BQQ", 0, version, expiry_ms) + value


def row_key(bucket: int, key: bytes) -> bytes:
    return PREFIX + struct.pack(">HI", bucket, zlib.crc32(key)) + key


def digested(key: bytes, row: bytes | None) -> bytes:
    """Return the bytes that a change adds to the checksum; `key` is without its generation."""
    size = 2**32 - 1 if row is None else len(row)
    return struct.pack("<II", len(key), size) + key + (row or b"")
