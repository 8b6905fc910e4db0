"""The fence of a database, behind which a backup is restored while the other databases serve.

While the fence is up, clients of the database get `LOADING`. The state machine keeps the fence.

A restore sends `_REPLAY` (see `replay.py`) with one of `KEYS` as its key. Each such request names
the *checkpoint* that it expects, and sets the next one. No checkpoint is used twice, so a late
request has no effect. Any checkpoint *fences* the database, unless it begins with `OPEN`.

The checkpoint is not stored in a key, which a flush would delete. It is in a *batch row*, in which
a database keeps the sequence and the replies of a node's last relayed batch (see `batches.py`). The
fence uses the row of node 0, as no node has that id. So it also moves with its database.

The command that fences a database takes all its tickets back. From then on, only the commands
within such a `_REPLAY` are executed. All others get `LOADING`, even if they are already in the log.
"""

from hashlib import blake2b
from typing import Final, NamedTuple

from eraft import databases
from eraft._impl import reply_codec, resp
from eraft.shardkv import batches
from eraft.shardkv.errors import error
from eraft.storage.replica_rows import ReplicaRows

NAME: Final = b"__eraft_restore__"
KEYS: Final = tuple(tag + NAME for tag in databases.TAGS)
"""The key that a restore gives to `_REPLAY`, for each database."""
OPEN: Final = b"open "
LOADING: Final = resp.ReplyError(b"LOADING a backup is being restored into this database")
IMPORTING: Final = error(b"an import into this database is not finished")

_NO_NODE: Final = 0


class Fence(NamedTuple):
    """The state of a database's last restore."""

    checkpoint: bytes = b""
    position: bytes = b""
    """The command that last fenced the database, as INDEX:NUMBER. These are the index of its entry,
    and its number within that entry: see `logged_commands.py`."""

    @property
    def is_up(self) -> bool:
        """Whether clients are refused."""
        return bool(self.checkpoint) and not self.checkpoint.startswith(OPEN)


def read(rows: ReplicaRows, bucket: int) -> Fence:
    """Return the fence of a database."""
    kept = batches.last_replies(rows, bucket, _NO_NODE)
    return Fence() if kept is None else Fence(*reply_codec.decode(kept))


def write(rows: ReplicaRows, bucket: int, fence: Fence) -> None:
    """Set the fence of a database.

    Of a batch row, the digest covers only the sequence. So a hash of the checkpoint goes there.
    """
    hashed = blake2b(fence.checkpoint, digest_size=batches.SEQUENCE_BYTES).digest()
    batch_id = batches.ID.pack(_NO_NODE, 0, 0)[: -len(hashed)] + hashed
    batches.keep(rows, bucket, batch_id, reply_codec.encode([*fence]))


def fenced_buckets(rows: ReplicaRows) -> frozenset[int]:
    """Return the buckets of the databases that are being restored."""
    return frozenset(it for it in databases.BUCKET_OF if read(rows, it).is_up)
