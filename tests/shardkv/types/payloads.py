"""Dumps made by hand, without their footers, in the encodings that Redis 7.0 does not write."""

import struct
from typing import Final

from eraft._impl import bulk_ops
from eraft.shardkv.rdb.dump_blocks import listpack
from eraft.shardkv.rdb.dump_format import encode

ID: Final = (5 << 64).to_bytes(16, "big")
"""5-0."""
TIME: Final = (1234).to_bytes(8, "little")


def signed(data: bytes, version: int = 10) -> bytes:
    """A payload with a right checksum, whatever is in it."""
    data += version.to_bytes(2, "little")
    return data + bulk_ops.crc64(data).to_bytes(8, "little")


def packed(*items: bytes | int) -> bytes:
    """A string with a listpack."""
    return encode(listpack([it if isinstance(it, bytes) else b"%d" % it for it in items]))


def zipped(*items: bytes) -> bytes:
    """A string with a ziplist; the items have their encodings."""
    body, last, before = b"", 0, 0
    for item in items:
        entry = (bytes((before,)) if before < 254 else b"\xfe" + struct.pack("<I", before)) + item
        body, last, before = body + entry, len(body), len(entry)
    return encode(struct.pack("<IIH", len(body) + 11, last + 10, len(items)) + body + b"\xff")


def node(*sequences: int) -> bytes:
    """A node of a stream with the entries 5-N, whose field f is v."""
    entries = (it for sequence in sequences for it in (2, 0, sequence, b"v", 4))
    return encode(ID) + packed(len(sequences), 0, 1, b"f", 0, *entries)


def stream(version: int, nodes: bytes = b"\1" + node(0, 1), owned: bytes = b"\1" + ID) -> bytes:
    """A stream of two entries up to 5-1, with a group, a consumer and a pending entry."""
    newer, active = version > 1, TIME * (version > 2)
    head = bytes(({1: 15, 2: 19, 3: 21}[version],)) + nodes + b"\2\5\1" + b"\5\0\0\0\2" * newer
    group = b"\1\1g\5\0" + b"\1" * newer + b"\1" + ID + TIME + b"\3"
    return head + group + b"\1\1c" + TIME + active + owned


_ZIPPED_NUMBERS: Final = (
    *(b"\xf1", b"\xfd", b"\xfe\x80", b"\xc0\xff\x7f", b"\xf0\0\0\x80", b"\xd0\0\0\0\x80"),
    b"\xe0" + bytes(7) + b"\x80",
)
OLDER: Final = {
    "zset 1": b"\3\3\1a\x031.5\1b\xfe\1c\xff",
    "list as a ziplist": b"\x0a" + zipped(b"\1a", b"\x41\0" + bytes(256), *_ZIPPED_NUMBERS),
    "zset as a ziplist": b"\x0c" + zipped(b"\1b", b"\xf2", b"\1a", b"\x032.5"),
    "hash as a ziplist": b"\x0d" + zipped(b"\1a", b"\x80\0\0\0\2bc"),
    "quicklist 1": b"\x0e\3" + zipped(b"\1a") + zipped() + zipped(b"\1b", b"\xf4"),
    "quicklist 2 with a plain node": b"\x12\2\1\3abc\2" + packed(b"d", -5000),
    "stream 1": stream(1),
}
"""Redis 7.0 reads these."""
NEWER: Final = {
    "set as a listpack": (b"\x14" + packed(b"a", 300), b"\2\2\1a\x03300"),
    "stream 3": (stream(3), stream(2)),
}
"""Those of Redis 7.2 and Valkey, each with the same value for Redis 7.0."""
