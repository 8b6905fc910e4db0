"""ERAFT.RESTORE and ERAFT.FILL, by which restores, imports and moves recreate keys.

ERAFT.RESTORE sets a key to a stored row (see `types/row_commands.py`). ERAFT.FILL builds a
collection piece by piece (see `types/pieces.py`).

A *piece* is one ERAFT.FILL command. Its `offset` is the number of elements in the earlier pieces,
and the `form` of its type adds its elements to the collection.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

from eraft import features
from eraft._impl import resp
from eraft.errors import ProtocolError
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.command_table.times import Time
from eraft.shardkv.errors import CommandError, error
from eraft.shardkv.types import pieces, row_commands
from eraft.shardkv.types.collection import Collection
from eraft.shardkv.types.elements import FORMS
from eraft.shardkv.types.keyspace import Data, Reply

generic = CommandGroup("generic", "keyspace")

_PIECE_PAGES = 64 * 1024
"""ERAFT.FILL may change this many pages before the memory budget is checked. No piece of a backup
needs more, so a restore works with every budget. Logs depend on it."""


def _check_row(args: list[bytes]) -> None:
    try:
        row_commands.check_row(args)
    except ProtocolError as problem:
        raise CommandError(error(str(problem).encode())) from None


@generic.write(
    "ERAFT.RESTORE key row",
    "7.0.0",
    "Sets a key from `row`, which is the key's value in eraft's own storage format",
    flags="denyoom",
    categories="dangerous",
    use="OW update",
    check=_check_row,
    needs_full_view=True,
    protocol=features.COPYING_WRITES,
    differs="Only eraft itself needs this command, for keys that SET cannot create, when it"
    " restores a backup or moves keys between groups.",
)
def restore(data: Data, key: bytes, row: bytes) -> Reply:
    data.restore(key, row)
    data.notify(b"restore", key)
    return resp.OK


@generic.write(
    "ERAFT.FILL key type offset <MORE|LAST|PXAT unix-time-milliseconds|PX milliseconds>"
    " element [element ...]",
    "7.0.0",
    "Adds the next elements of a collection that is loaded in pieces",
    flags="denyoom",
    categories="dangerous",
    raw=True,
    protocol=features.COLLECTIONS,
    differs="`offset` is the number of elements that the key must already have, and an"
    " `offset` of 0 replaces the key. Only eraft's restores and imports need this"
    " command, to load collections of any size.",
)
def fill(data: Data, key: bytes, args: list[bytes]) -> Reply:
    """Return the number of elements, which is the offset of the next piece."""
    try:
        piece = pieces.Piece.read(args, data.protocol)
        form = FORMS[piece.type]
        found = form.kind.open(data, key) if piece.offset else form.kind.replace(data, key)
        data.roots.pages.limit(_PIECE_PAGES, data.check_pages)
        if (count := form.count(found)) != piece.offset:
            return error(b"this piece follows %d elements, the key has %d" % (piece.offset, count))
        for element in piece.elements():
            form.add(found, element)
    except ProtocolError as problem:
        return error(str(problem).encode())
    count = form.count(found)
    # The fields of a hash begin to expire only with the last piece.
    form.end_piece(found, is_last=piece.end != pieces.MORE)
    found.notifying(b"restore")
    if piece.end != pieces.MORE:
        time = Time(piece.time_ms, piece.end == pieces.AFTER, b"eraft.fill")
        expire(data, key, found, time.expiry_ms(data.clock_ms))
    return count


def expire(data: Data, key: bytes, collection: Collection, expiry_ms: int) -> None:
    """Give the command's only collection an expiry time, 0 for none; a past one deletes the key."""
    root = collection.root
    if not expiry_ms or expiry_ms > data.clock_ms:
        root.expiry_ms = expiry_ms
        collection.touch()
        return
    data.end_command(succeeded=False)  # drops the changes to the collection
    # `old_expiry_ms` is None only if the key did not exist before. It is 0 for a key without a TTL.
    if root.old_expiry_ms is not None:
        data.remove(key, root.old_expiry_ms)
        data.notify(b"del", key)
