"""Numbered batches, by which the writes that a node relays take effect exactly once.

    _BATCH tag id replies commands

In standalone mode, a node relays the writes of its clients to the leader in batches, and repeats a
batch if it gets no answer. The state machine uses this module to recognize such a repeat.

`tag` is the tag of the database. `id` is three u64, big-endian: the node, its start, and the number
of the batch since that start. `commands` are encoded as in the payload of an entry. If `replies` is
not empty, the leader has already executed the batch on a write set. Then `replies` is the answer,
and `commands` has only the resulting writes.

A database has one row for each node. The row holds the *sequence* (start and number) and the
replies of that node's last batch. A batch with a higher sequence is executed. A batch with the same
sequence gets the stored replies again. A batch with a lower one is late, and has no effect.
The digest does not cover the replies, or no release could correct the text of an error.

A batch without `replies` stops as soon as the replies that it has produced weigh
limits.BATCH_REPLY_BYTES, so that they always fit a frame. Its row then has fewer replies than the
batch has commands, and the node sends the other commands again.

    _BATCH_ROW name row     copy a row from the group that had the bucket before

The *name* of a row is its bucket and then its node.
"""

import struct
from typing import Any, Final

from eraft import databases, limits
from eraft._impl import reply_codec, resp
from eraft.errors import ProtocolError
from eraft.shardkv.errors import error
from eraft.shardkv.ownership import Run
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows

BATCH: Final = b"_BATCH"
COPY: Final = b"_BATCH_ROW"
ID: Final = struct.Struct(">QQQ")
LATE: Final = error(b"a later batch of this node was executed")
REPLY_LOST: Final = resp.ReplyError(
    b"EXECUTED the command has taken effect, but its value has grown too large for the reply"
)

_USED_NAME: Final = b"batches"
"""The name of a META row, a row of the group's own state, that exists once the group has had a
batch. Without that row, `drop` deletes no range. The digest covers each range deletion, so it would
differ from that of an earlier release, which knows no batches and deletes nothing here."""
_BUCKET_BYTES: Final = 2
_NODE_BYTES: Final = 8
SEQUENCE_BYTES: Final = ID.size - _NODE_BYTES


def known_answer(rows: ReplicaRows, bucket: int, batch_id: bytes) -> bytes | None:
    """Return the encoded replies to the node's last batch, LATE for an earlier one, else None."""
    row = rows.get(_row_key(rows, _name(bucket, batch_id)))
    sequence = batch_id[_NODE_BYTES:]
    if row is None or row[:SEQUENCE_BYTES] < sequence:
        return None
    return row[SEQUENCE_BYTES:] if row.startswith(sequence) else LATE


def last_replies(rows: ReplicaRows, bucket: int, node: int) -> bytes | None:
    """Return the encoded replies to a node's last batch, None before its first one."""
    row = rows.get(_row_key(rows, _name(bucket, ID.pack(node, 0, 0))))
    return None if row is None else row[SEQUENCE_BYTES:]


def keep(rows: ReplicaRows, bucket: int, batch_id: bytes, replies: bytes) -> None:
    """Keep the encoded replies to a batch that was executed just now."""
    put(rows, _name(bucket, batch_id), batch_id[_NODE_BYTES:] + replies)


def put(rows: ReplicaRows, name: bytes, row: bytes) -> None:
    """Set the row of a bucket and a node. The digest covers the sequence, but not the replies."""
    key = _row_key(rows, name)
    if rows.get(key) is None:
        rows.set_meta(_USED_NAME, b"1")
    # Each `put` changes the digest. So put the sequence alone first, and keep the digest of that.
    rows.put(key, row[:SEQUENCE_BYTES])
    digest = rows.digest
    rows.put(key, row)
    rows.digest = digest


def encode_replies(replies: list[Any]) -> bytes:
    """Return the encoded replies to a batch.

    Only a batch that a leader of an older release has logged can exceed a frame. Its largest
    replies are then replaced by REPLY_LOST.
    """
    encoded = reply_codec.encode(replies)
    if len(encoded) <= limits.RELAY_REPLIES_BYTES:
        return encoded
    sizes = [len(reply_codec.encode(reply)) for reply in replies]
    excess_bytes = len(encoded) - limits.RELAY_REPLIES_BYTES
    fitting = replies.copy()
    for index in sorted(range(len(sizes)), key=sizes.__getitem__, reverse=True):
        if excess_bytes > 0:
            fitting[index] = REPLY_LOST
            excess_bytes -= sizes[index]
    return reply_codec.encode(fitting)


def drop(rows: ReplicaRows, run: Run, *, marks: bool = False) -> None:
    """Delete the rows of buckets that have moved away; with `marks`, only their dirty marks.

    A dirty mark is a row which tells a move that another row has changed, and has to be copied
    again.
    """
    if rows.meta(_USED_NAME) is not None:
        kind = layout.DIRTY_MARKS[layout.BATCHES] if marks else layout.BATCHES
        rows.delete_range(*layout.bucket_range(rows.generation, kind, run.start, run.end))


def bucket_of(name: bytes) -> int:
    """Return the bucket of a row's name."""
    return int.from_bytes(name[:_BUCKET_BYTES], "big")


def check(name: bytes, row: bytes) -> None:
    """Raise ProtocolError unless this can be the row of a batch."""
    is_named = len(name) == _BUCKET_BYTES + _NODE_BYTES and bucket_of(name) in databases.BY_BUCKET
    if not is_named or type(reply_codec.decode(row[SEQUENCE_BYTES:])) is not list:
        raise ProtocolError(f"no batch is named {name[:40]!r} and has a row of {len(row)} bytes")


def _name(bucket: int, batch_id: bytes) -> bytes:
    return bucket.to_bytes(_BUCKET_BYTES, "big") + batch_id[:_NODE_BYTES]


def _row_key(rows: ReplicaRows, name: bytes) -> bytes:
    return layout.prefix(rows.generation, layout.BATCHES) + name
