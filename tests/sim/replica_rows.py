"""The rows of a replica as the replicas of a group have to share them."""

from __future__ import annotations

from dataclasses import replace

from eraft import limits
from eraft._impl import row_codec as codec
from eraft.node.replica.replica import Replica
from eraft.storage import rows as layout
from eraft.storage.items import decode_conf, encode_conf
from eraft.types import METASERVER_GID
from tests.sim.check_state import Violation


def rows_of(replica: Replica) -> list[tuple[bytes, bytes]]:
    """Return the rows that all replicas of a group have, their keys without the generation."""
    generation = replica.rows.generation
    scan = replica.rows.scan(*layout.generation_range(generation))
    rows = [(key[layout.GENERATION_BYTES :], row) for key, row in scan]
    if replica.gid == METASERVER_GID:
        # Each founder knows only its own store id.
        key = layout.conf_key(generation)[layout.GENERATION_BYTES :]
        return [(name, row if name != key else _without_stores(row)) for name, row in rows]
    _check_expiry_index(rows)
    own = (layout.EXPIRY, layout.STAGED, layout.SPILLED, *layout.DIRTY_MARKS.values())
    return [(key, row) for key, row in rows if key[0] not in own]


def _check_expiry_index(rows: list[tuple[bytes, bytes]]) -> None:
    """Each key that expires has an index entry at that time or before.

    The exact time differs between replicas, and so do stale entries.
    """
    first: dict[bytes, int] = {}
    for key, _ in rows:
        if key[0] == layout.EXPIRY:
            first.setdefault(key[9:], int.from_bytes(key[1:9], "big"))
    for key, row in rows:
        expiry_ms = codec.decode_row(row)[1] if key[0] == layout.DATA else 0
        if expiry_ms and first.get(
            key[1:], expiry_ms + limits.EXPIRY_INDEX_MS
        ) > layout.expiry_index_ms(expiry_ms):
            raise Violation(f"expiry index: nothing finds {key!r}, which expires at {expiry_ms}")


def _without_stores(row: bytes) -> bytes:
    conf, members = decode_conf(row)
    return encode_conf(conf, [replace(member, store_id="") for member in members])
