"""The proof that a watched key has stayed absent across a failover or a move.

An absent key has no version. Only the replica that answered WATCH would notice if it were created
and deleted again, so a new leader would have to abort the transaction. That loses work: arq drops a
job if its EXEC answers null.

But the log names each key that an entry creates, and the chunks of a move name each key that the
source has changed. So `WriteSetBatch` searches the recent entries here before it gives up.
"""

from __future__ import annotations

from collections.abc import Iterator

from eraft import limits
from eraft._impl import resp
from eraft._impl import row_codec as codec
from eraft.node.shards.shard_replica import ShardReplica
from eraft.shardkv.moves.bucket_transfer import ChunkHead
from eraft.shardkv.watching import Watched
from eraft.shardkv.write_set import WriteSet
from eraft.types import EntryKind


def are_unchanged(shard: ShardReplica, data: WriteSet, bucket: int, watched: Watched) -> bool:
    """Return whether the log proves that no watched key has changed.

    At least one of the keys was absent. In place of a version, it has `~index` of its WATCH.
    """
    ownership = shard.state_machine.ownership
    # The epoch is negative while a bucket is exported. So this means that WATCH ran at the source,
    # during the move that has brought the bucket here.
    has_moved = 0 < ownership.epoch_of(bucket) == -watched.epoch
    # The log cannot show a flush in the write set, or what happened during other moves.
    if data.cleared or not (has_moved or ownership.has_served_since(bucket, watched.epoch)):
        return False
    names = []
    for key, version in watched.versions.items():
        row_key = codec.data_key(data.prefix, key)
        if row_key in data.rows.rows or data.version_of(row_key) != max(version, 0):
            return False
        if version < 0:
            names.append(resp.encode_one(key, 2))
        elif has_moved:  # its version is of another log
            return False
    # Search back to the oldest WATCH. After a move, that is an index of the source's log, and each
    # chunk says at which such index it was read.
    since = min(~version for version in watched.versions.values() if version < 0)
    for index, payload in _newest_first(shard, limits.WATCH_SEARCH_BYTES // len(names)):
        if not has_moved and index <= since:
            return index == since
        if any(name in payload for name in names):
            return False
        chunk = ChunkHead.of_entry(payload, -watched.epoch) if has_moved and payload else None
        if chunk is not None and chunk.flushed > since:  # a flush deletes the dirty marks
            return False
        if chunk is not None and chunk.index <= since:  # later changes are in later chunks
            return True
    return False


def _newest_first(shard: ShardReplica, left_bytes: int) -> Iterator[tuple[int, bytes]]:
    """Yield index and payload of the applied entries in memory, up to `left_bytes` of work."""
    entries = shard.entries
    budget = shard.turn.answer_budget
    for index in range(shard.applied, entries.first_index - 1, -1):
        payload = entries.payload(index) if entries.kind(index) == EntryKind.COMMANDS else b""
        left_bytes -= len(payload) + limits.COMMAND_WORK_BYTES
        budget.left_bytes -= len(payload) + limits.COMMAND_WORK_BYTES
        if left_bytes < 0:
            return
        yield index, payload
