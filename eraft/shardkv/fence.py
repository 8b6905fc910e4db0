"""The fence of a database, behind which a backup is restored while the other databases serve.

A restore sends `_REPLAY` with a key of `KEYS`. Its checkpoint is then in no key, where a flush
would delete it, but in the batch row of a node that does not exist: see `batches.py`. So it moves
with its database. Any checkpoint *fences* the database, unless it begins with `OPEN`. As no value
comes twice, a request that is late has no effect.

The command that fences a database takes all its tickets back. From then on, only the commands
within such a `_REPLAY` are executed. All others get `LOADING`, in the log as well.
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
"""By database."""
OPEN: Final = b"open "
LOADING: Final = resp.ReplyError(b"LOADING a backup is being restored into this database")
IMPORTING: Final = error(b"an import into this database is not finished")

_NO_NODE: Final = 0


class Fence(NamedTuple):
    """The state of a database's last restore."""

    checkpoint: bytes = b""
    position: bytes = b""
    """INDEX:NUMBER of the command that has fenced the database last."""

    @property
    def is_up(self) -> bool:
        """Whether clients are refused."""
        return bool(self.checkpoint) and not self.checkpoint.startswith(OPEN)


def read(rows: ReplicaRows, bucket: int) -> Fence:
    """Return the fence of a database."""
    kept = batches.last_replies(rows, bucket, _NO_NODE)
    return Fence() if kept is None else Fence(*reply_codec.decode(kept))


def write(rows: ReplicaRows, bucket: int, fence: Fence) -> None:
    """Set the fence of a database. The digest covers only a batch's id, so that is a hash."""
    hashed = blake2b(fence.checkpoint, digest_size=batches.SEQUENCE_BYTES).digest()
    batch_id = batches.ID.pack(_NO_NODE, 0, 0)[: -len(hashed)] + hashed
    batches.keep(rows, bucket, batch_id, reply_codec.encode([*fence]))


def fenced_buckets(rows: ReplicaRows) -> frozenset[int]:
    """Return the buckets of the databases that are being restored."""
    return frozenset(it for it in databases.BUCKET_OF if read(rows, it).is_up)
