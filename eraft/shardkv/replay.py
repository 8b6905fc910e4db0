"""The replay of another server's writes, as a replica of Redis executes them.

    _REPLAY key expected next commands

A live import (`tools/importer/`) follows a Redis master, and sends its writes in this command.
This module has the format. `ShardStateMachine` executes the command.

The import lags behind the master. By eraft's own clock, a key could expire although a command that
extends its TTL is on the way. So the commands run with a clock at which nothing has expired, and
the leader removes no expired key from their database. The master's own DELs do that. Some commands
store the present time, so `CLOCK ms` among the commands sets the clock for those that follow.

`key` is the *checkpoint* of the database. The commands are executed only if it has the value
`expected`, and then it gets the value `next`, so a repeat has no effect. The empty value stands for
a missing key, and an empty `next` ends the replay.

A command that fails does not stop the others. The checkpoint then gets the indexes of the failed
commands and the number of all commands, as in `failed 1 7 of 12`. So a client that has lost the
reply still learns which keys to repair. Before protocol 5 it gets only the first: `failed 1`.

A replay would overwrite what clients write, and a failed import empties its databases. So while a
database has a checkpoint, its leader refuses the writes of clients: see `refuses`.

The reply has the checkpoint, the number of the database's keys including expired ones, and the
first error, if any. If `key` is one of `fence.KEYS`, the command restores a backup instead.
"""

from collections.abc import Iterator
from typing import Final

from eraft import databases, features
from eraft._impl import apply
from eraft._impl import row_codec as codec
from eraft.shardkv import flushes, transactions
from eraft.shardkv.command_table.specs import Kind
from eraft.shardkv.errors import limit_error
from eraft.storage.replica_rows import ReplicaRows

REPLAY: Final = b"_REPLAY"
CLOCK: Final = b"CLOCK"
EARLIEST_MS: Final = 1
"""The clock at the start of the commands."""
FAILED: Final = b"failed "
UNCOUNTED: Final = -1
"""The reply has this in place of the number of keys while the key index is still being loaded."""
CHECKPOINT: Final = b"__eraft_replay__"
CHECKPOINTS: Final = tuple(tag + CHECKPOINT for tag in databases.TAGS)
"""The key of the checkpoint, with its tag, for each database."""
UNDER_WAY: Final = limit_error(
    b"an import into this database is not finished, and could destroy this write. Finish it with"
    b" `eraft import --cut-over`. If it was abandoned, keep the keys that have arrived with"
    b" `DEL __eraft_replay__` in each database"
)

_OF: Final = b" of "
_CLOCK_HEAD: Final = b"*2\r\n$%d\r\n%b\r\n" % (len(CLOCK), CLOCK)

transactions.declare(REPLAY, "key expected next commands", Kind.WRITE)


def is_under_way(rows: ReplicaRows, bucket: int) -> bool:
    """Return whether a bucket is that of a database with a checkpoint.

    The checkpoint exists from the first `_REPLAY` of an import until the one that ends it.
    """
    database = databases.BY_BUCKET.get(bucket)
    if database is None:
        return False
    row_key = codec.data_key(rows.data_prefix, CHECKPOINTS[database])
    return not rows.key_index.lacks(row_key) and rows.head(row_key) is not None


def refuses(write: list[bytes]) -> bool:
    """Return whether a replay refuses a client's write. Those that end the replay pass."""
    deletes_checkpoint = write[0] == b"DEL" and all(key in CHECKPOINTS for key in write[1:])
    return not (write[0] in flushes.NAMES or deletes_checkpoint)


def failed_checkpoint(errors: list[bytes], protocol: int) -> bytes:
    """Return the checkpoint after failures. `errors` has b"" for each command that succeeded."""
    indexes = [b"%d" % index for index, error in enumerate(errors) if error]
    if protocol < features.REPLAY_FAILURES:
        return FAILED + indexes[0]
    return FAILED + b" ".join(indexes) + _OF + b"%d" % len(errors)


def read_failed(checkpoint: bytes) -> tuple[list[int], bool]:
    """Return the indexes in a failed checkpoint, and whether it has all of them."""
    indexes, of, _ = checkpoint.removeprefix(FAILED).partition(_OF)
    return [*map(int, indexes.split())], bool(of)


def by_clock(commands: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield each clock with the commands up to the next CLOCK."""
    clock_ms = EARLIEST_MS
    start = 0
    # Without any CLOCK, skip the loop, so that no command has to be parsed.
    offset = 0 if _CLOCK_HEAD in commands else len(commands)
    while offset < len(commands):
        args, end = apply.read_command(commands, offset)
        if args[0] == CLOCK:
            yield clock_ms, commands[start:offset]
            clock_ms = int(args[1])
            start = end
        offset = end
    yield clock_ms, commands[start:]
