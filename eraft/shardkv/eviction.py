"""The eviction of a key from a cache database. The leader chooses the key, and logs:

    _DISCARD key version

The command deletes the key only if its last write is still that of the entry at index `version`.
So a key survives if a client writes it after the leader has chosen it.
"""

from typing import Final

from eraft._impl import row_codec as codec
from eraft.shardkv.types.keyspace import Data
from eraft.storage.replica_rows import ReplicaRows

DISCARD: Final = b"_DISCARD"
EVICTED: Final = b"evicted"
"""The reply for a key that is deleted, and the name of its keyspace notification."""


def discard(rows: ReplicaRows, data: Data, key: bytes, version: int | None) -> bytes | None:
    """Execute `_DISCARD`; return EVICTED, or None if the key is gone or was written since.

    `version` is None if the logged argument is not a number. It then matches no key.
    """
    row_key = codec.data_key(data.prefix, key)
    # The head is a pair: the row, perhaps without its large value, and the row's whole size.
    if (head := rows.head(row_key)) is None:
        return None
    _, written_index, expiry_ms = codec.decode_header(head[0])
    if written_index != version:
        return None
    data.remove(row_key, expiry_ms)
    data.notify(EVICTED, row_key)
    return EVICTED
