"""DBSIZE in a script or a transaction, without a scan of the bucket."""

from typing import Final

from eraft import limits
from eraft._impl import row_codec as codec
from eraft.shardkv.write_set import WriteSet
from eraft.storage import rows as layout
from eraft.types import BUCKETS

_EXPIRY_WORK_BYTES: Final = 16
"""Of each expiry time in the key index: a count reads them all if a key is due."""


def count_keys(data: WriteSet, bucket: int) -> int:
    """Return the count of the replica's complete key index, with the changes of the write set."""
    index, is_cleared = data.replica_index, bucket in data.cleared
    found = 0 if is_cleared else _indexed(data, bucket)
    span = layout.bucket_range(data.rows.generation, layout.DATA, bucket, bucket)
    for key, row in zip(*codec.sorted_rows(data.rows.rows, *span), strict=True):
        data.work(limits.ELEMENT_WORK_BYTES)
        found += row is not None and data.lives(codec.decode_header(row)[2])
        found -= not (is_cleared or index.lacks(key)) and data.lives(index.expiry_ms(key))
    return found


def _indexed(data: WriteSet, bucket: int) -> int:
    index, wanted = data.replica_index, bytearray(BUCKETS)
    wanted[bucket] = 1
    data.work(BUCKETS)
    live = index.count(wanted, data.clock_ms)
    if live < index.count(wanted, 0):
        data.expired_ms = data.clock_ms  # the index does not tell when the last one has expired
        data.work(index.expiring * _EXPIRY_WORK_BYTES)
    return live
