"""Validation of the rows of a data group that come from another node, as in a snapshot.

`storage/rows.py` describes the layout of each kind of row. Most kinds are checked by the module
that owns them. That either raises ProtocolError itself, or answers `readable`.
"""

from eraft.errors import ProtocolError
from eraft.shardkv import batches, group_config, idempotency, ownership
from eraft.shardkv.moves import bucket_transfer
from eraft.shardkv.tickets import records
from eraft.shardkv.types import pages, value_types
from eraft.storage import rows as layout
from eraft.types import BUCKETS

DATA_KEY_BYTES = 1 + 2 + 4  # kind, bucket, hash
_MARK_BYTES = 8
"""The size of a dirty mark: the log index by which a move learns that a row has changed."""


def check_row(key: bytes, row: bytes) -> None:
    """Raise ProtocolError if the state machine could not read a row.

    `key` lacks the generation, so its first byte is the kind of the row.
    """
    kind = key[0]
    bucket = int.from_bytes(key[1:3], "big")
    good = True
    if kind == layout.META:
        good = all(it.readable(key[1:], row) for it in (bucket_transfer, group_config, idempotency))
    elif kind == layout.BUCKET:
        good = len(key) == 3 and bucket < BUCKETS and ownership.readable(row)
    elif kind == layout.DATA:
        good = len(key) >= DATA_KEY_BYTES and bucket < BUCKETS
        try:
            value_types.check(row)
        except ProtocolError as error:
            raise ProtocolError(f"row {key[:40]!r}: {error}") from None
    elif kind in layout.TOKENS:
        good = bucket < BUCKETS
        idempotency.check(key[1:], row)
    elif kind == layout.BATCHES:
        batches.check(key[1:], row)
    elif kind in records.KINDS:
        records.check_row(kind, key[1:], row)
    elif kind in pages.KINDS:
        pages.check_row(kind, key[1:], row)
    elif kind in layout.DIRTY_MARKS.values():
        good = len(key) > 3 and bucket < BUCKETS and len(row) == _MARK_BYTES
    elif kind == layout.EXPIRY:
        # An entry of the expiry index has a u64 time between its kind and the rest of a DATA key.
        good = len(key) >= 8 + DATA_KEY_BYTES
    if not good:
        raise ProtocolError(f"no data group has a row {key[:40]!r} of {len(row)} bytes")
