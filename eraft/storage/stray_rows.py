"""Adoption of the rows that earlier releases stored under a program's own keys.

Those releases stored a key without `data_prefix` as it was, outside of the replica's generation.
All groups of the node saw such a row, no snapshot had it, and the next start deleted it as an
orphan. So the first start after an upgrade has to move it before the orphans are deleted.
"""

from collections.abc import Collection, Iterator
from contextlib import closing
from typing import Final

from eraft import limits
from eraft.errors import StoreStalled
from eraft.storage import rows as layout
from eraft.storage.hosted_rows import stored_key
from eraft.storage.replica_rows import StateStore
from eraft.storage.staging import Rows

_END: Final = b"\xff" * 1024
_KINDS: Final = frozenset((*layout.KINDS, layout.STAGED))


def adopt(store: StateStore, named: Collection[int], hosted: Collection[int]) -> int:
    """Move the stray rows into each of the `hosted` generations; return their number.

    `named` are the generations of all replicas. Each batch deletes the rows that it copies, so a
    crash repeats nothing.
    """
    prefixes = [(layout.prefix(it, layout.DATA), layout.prefix(it, layout.PLAIN)) for it in hosted]
    batch: Rows = {}
    count = size_bytes = 0
    for key, row in _strays(store, {layout.NODE_GENERATION, *named}):
        batch[key] = None
        batch |= {stored_key(*it, key): row for it in prefixes}
        count += 1
        size_bytes += len(prefixes) * (len(key) + len(row))
        if size_bytes >= limits.SLICE_BYTES:
            _write(store, batch)
            batch, size_bytes = {}, 0
    if batch:
        _write(store, batch)
    return count


def _strays(store: StateStore, named: set[int]) -> Iterator[tuple[bytes, bytes]]:
    """Yield the rows that are not eraft's. Its own are skipped a kind at a time."""
    start: bytes | None = b""
    while start is not None:
        with closing(store.scan(start, _END)) as scan:
            start = None
            for key, row in scan:
                if _is_own(store, named, key):
                    start = layout.prefix_end(key[: layout.PREFIX_BYTES])
                    break
                yield key, row


def _is_own(store: StateStore, named: set[int], key: bytes) -> bool:
    """Return whether a key is a replica's, or an orphan's: every state has an applied index."""
    if len(key) < layout.PREFIX_BYTES:
        return False
    generation, kind = int.from_bytes(key[: layout.GENERATION_BYTES]), key[layout.GENERATION_BYTES]
    if generation == layout.NODE_GENERATION:
        return kind in (layout.META, layout.DATA)
    is_state = generation in named or store.get(layout.applied_key(generation)) is not None
    return is_state and kind in _KINDS


def _write(store: StateStore, batch: Rows) -> None:
    """Write a batch. The node does not serve yet, so it can wait for a store that stalls."""
    try:
        store.write(batch)
    except StoreStalled:
        store.flush()
        store.write(batch)
