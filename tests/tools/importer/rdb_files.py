"""RDB files of given records."""

from eraft._impl import bulk_ops
from eraft.shardkv.rdb.dump_format import encode


def rdb(*records: bytes, header: bytes = b"REDIS0012") -> bytes:
    data = b"".join((header, *records, b"\xff"))
    return data + bulk_ops.crc64(data).to_bytes(8, "little")


def string(key: bytes, value: bytes = b"v") -> bytes:
    return b"\0" + encode(key) + encode(value)
