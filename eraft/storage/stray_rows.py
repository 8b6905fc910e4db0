"""Adoption of the rows that earlier releases stored under a program's own keys.

This concerns only programs with their own state machine (`eraft.host`). Earlier releases stored a
key without `data_prefix` unchanged, outside of the replica's generation. Such a row is a *stray*.
All groups of the node saw it, no snapshot had it, and the next start deleted it as an orphan. So at
the first start after an upgrade, `eraft.node.disk.generations` calls `adopt` to move the strays
before the orphans are deleted.

A replica is *mixed* if such a release has installed a snapshot with PLAIN rows in it. That release
did not see the PLAIN rows, and went on using its strays. So either version of a key may be the
newer one, and a deletion has left no trace. The replica's state cannot be repaired.

The node's own generation has two META rows for this:

    mixed     the JSON list of the mixed generations; written before any row is moved
    adopted   empty; written after the last one, and by the first start in a new directory

A crash leaves a prefix of the batches, so neither row needs a flush.

An *orphan* is a generation that has rows in the store, but belongs to no replica. A *hosted*
generation is that of a replica with a program's state machine. Today, a key without `data_prefix`
is stored as a PLAIN row of its generation (see `eraft.storage.hosted_rows`).
"""

from collections.abc import Collection, Iterator
from contextlib import closing
from functools import lru_cache, partial
from typing import Final

import orjson

from eraft import limits
from eraft.errors import StoreStalled
from eraft.storage import rows as layout
from eraft.storage.hosted_rows import stored_key
from eraft.storage.replica_rows import StateStore
from eraft.storage.snapshots import fills_chunk
from eraft.storage.staging import Rows

_ADOPTED: Final = layout.meta_key(layout.NODE_GENERATION, b"adopted")
_MIXED: Final = layout.meta_key(layout.NODE_GENERATION, b"mixed")
_END: Final = b"\xff" * 1024
_KINDS: Final = frozenset((*layout.KINDS, layout.STAGED))


def adopt(store: StateStore, named: Collection[int], hosted: Collection[int]) -> int:
    """Move the stray rows into the `hosted` generations that are not mixed; return their number.

    `named` are the generations of all replicas. Call this at every start, before any other write
    of a replica; it moves rows once in the life of a directory.
    """
    recorded = store.get(_MIXED)
    if recorded is None:
        found = {it for it in hosted if _has_plain_rows(store, it)}
    else:
        found = mixed(store) & {*hosted}  # the number of a deleted generation may be used again
    if (row := orjson.dumps(sorted(found))) != recorded:
        _write(store, {_MIXED: row})
    if store.get(_ADOPTED) is not None:
        return 0
    targets = {*hosted} - found
    count = _move(store, named, targets)
    _write(store, {_ADOPTED: b""})
    # Without a target the strays were only deleted.
    return count if targets else 0


def mixed(store: StateStore) -> set[int]:
    """Return the generations that `adopt` has found mixed."""
    return {*orjson.loads(store.get(_MIXED) or b"[]")}


def _has_plain_rows(store: StateStore, generation: int) -> bool:
    with closing(store.scan(*layout.kind_range(generation, layout.PLAIN))) as scan:
        return any(True for _ in scan)


def _move(store: StateStore, named: Collection[int], targets: Collection[int]) -> int:
    """Move the strays. Each batch deletes the rows that it copies, so a crash repeats nothing."""
    prefixes = [(layout.prefix(it, layout.DATA), layout.prefix(it, layout.PLAIN)) for it in targets]
    batch: Rows = {}
    count = size_bytes = 0
    for key, row in _strays(store, named):
        batch[key] = None
        # All groups of the node could see the stray, so each of them gets a copy.
        batch |= {stored_key(*it, key): row for it in prefixes}
        count += 1
        size_bytes += len(key) + len(prefixes) * (len(key) + len(row))
        if size_bytes >= limits.SLICE_BYTES:
            _write(store, batch)
            batch = {}
            size_bytes = 0
    if batch:
        _write(store, batch)
    return count


def _strays(store: StateStore, named: Collection[int]) -> Iterator[tuple[bytes, bytes]]:
    """Yield the rows that are not eraft's own. The scan skips each kind of eraft's rows whole."""
    is_own = lru_cache(1)(partial(_is_own, store, named))
    start: bytes | None = b""
    while start is not None:
        with closing(store.scan(start, _END)) as scan:
            start = None
            for key, row in scan:
                if is_own(prefix := key[: layout.PREFIX_BYTES]):
                    start = layout.prefix_end(prefix)
                    break
                yield key, row


def _is_own(store: StateStore, named: Collection[int], prefix: bytes) -> bool:
    """Return whether the keys with a prefix are the node's, a replica's or an orphan's."""
    if len(prefix) < layout.PREFIX_BYTES:
        return False
    generation = int.from_bytes(prefix[: layout.GENERATION_BYTES])
    kind = prefix[-1]
    if generation == layout.NODE_GENERATION:
        return kind in (layout.META, layout.DATA)
    applied_key = layout.applied_key(generation)
    if generation in named or store.get(applied_key) is not None:
        return kind in _KINDS
    if kind != layout.META:
        return False
    # A generation lacks its applied index only if a snapshot broke off before that row. The META
    # rows before it then fill at least one chunk.
    with closing(store.scan(prefix, applied_key)) as scan:
        return fills_chunk(scan)


def _write(store: StateStore, batch: Rows) -> None:
    """Write a batch. The node does not serve yet, so it can wait for a store that stalls."""
    try:
        store.write(batch)
    except StoreStalled:
        store.flush()
        store.write(batch)
