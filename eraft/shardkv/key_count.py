"""DBSIZE in a script or a transaction, without a scan of the bucket.

`scan.py` calls this once the replica's key index is complete. The index knows the keys before the
write set, so its count is corrected for each row that the write set has changed.

The *key index* is a table in memory with all keys of a replica and their expiry times.
"""

from typing import Final

from eraft import limits
from eraft._impl import row_codec as codec
from eraft.shardkv.write_set import WriteSet
from eraft.storage import rows as layout
from eraft.types import BUCKETS

_EXPIRY_WORK_BYTES: Final = 16
"""The work that is charged for each expiry time in the key index. If any key is due, a count reads
all of them."""


def count_keys(data: WriteSet, bucket: int) -> int:
    """Return the number of live keys in a bucket, as the write set sees it."""
    index = data.replica_index
    is_cleared = bucket in data.cleared
    # A bucket is cleared if the script or transaction has flushed it.
    found = 0 if is_cleared else _indexed(data, bucket)
    span = layout.bucket_range(data.rows.generation, layout.DATA, bucket, bucket)
    # Count each changed row as it is now, and take back what the index has counted for it.
    for key, row in zip(*codec.sorted_rows(data.rows.rows, *span), strict=True):
        data.work(limits.ELEMENT_WORK_BYTES)
        if row is not None:
            _, _, expiry_ms = codec.decode_header(row)
            if data.lives(expiry_ms):
                found += 1
        was_indexed = not is_cleared and not index.lacks(key)
        if was_indexed and data.lives(index.expiry_ms(key)):
            found -= 1
    return found


def _indexed(data: WriteSet, bucket: int) -> int:
    """Return the number of live keys in a bucket before the changes of the write set."""
    index = data.replica_index
    wanted = bytearray(BUCKETS)
    wanted[bucket] = 1
    data.work(BUCKETS)
    live = index.count(wanted, data.clock_ms)
    # At time 0 no key has expired, so a lower count now leaves out expired keys. Then the leader
    # has to log a time at which they have expired, or a later leader could show them again.
    if live < index.count(wanted, 0):
        data.expired_ms = data.clock_ms  # the index does not tell when the last one has expired
        data.work(index.expiring * _EXPIRY_WORK_BYTES)
    return live
