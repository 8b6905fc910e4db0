"""Keys as they are in backups."""

from eraft._impl import resp
from eraft.errors import ProtocolError
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.errors import CommandError, error
from eraft.shardkv.types.keyspace import Data, Reply
from eraft.shardkv.types.row_commands import check_restore
from eraft.shardkv.types.value_types import TreeType, type_of

generic = CommandGroup("generic", "keyspace")


def _check_row(args: list[bytes]) -> None:
    try:
        check_restore(args)
    except ProtocolError as problem:
        raise CommandError(error(str(problem).encode())) from None
    if isinstance(type_of(args[2][0]), TreeType):  # it could refer to the pages of any other key
        raise CommandError(error(b"ERAFT.RESTORE takes no collections"))


@generic.write(
    "ERAFT.RESTORE key row",
    "7.0.0",
    "Sets a key of any type to a row of a backup",
    flags="denyoom",
    categories="dangerous",
    use="OW update",
    check=_check_row,
    protocol=2,
    differs="is how `eraft backup restore` and moves of buckets bring keys that SET cannot make",
)
def restore(data: Data, key: bytes, row: bytes) -> Reply:
    head = data.head(key)
    data.restore(key, row, 0 if head is None else head[0])
    return resp.OK
