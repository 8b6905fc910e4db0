"""The overlay: the rows that a replica has applied, but not yet written to the state store.

Every command reads and changes rows through this write-back cache. A read looks here first, and
then in the store. This file has only the operations on single rows, which are hot and therefore
compiled (`overlay.pxd`). The subclass `ReplicaRows` has the rest.

A *full key* is a key of the store, which begins with the generation and the kind of the row. A DATA
row is that of a client's key. A *tree* is a collection or a long string that is stored in pages.
*The host* is the node's code that applies entries.
"""

from array import array
from typing import Any

from eraft import limits
from eraft._impl import key_index, row_cache, tree
from eraft._impl import row_codec as codec
from eraft._shared.row_state import RowState
from eraft._shared.shadow_pages import ShadowPages
from eraft.storage import rows as layout
from eraft.storage.cache import Head, head_of
from eraft.storage.key_ranges import Range, covers
from eraft.storage.memory_store import MemoryStore
from eraft.storage.rocks import RocksStore


class Overlay(RowState):
    """Single rows above a store. `ReplicaRows` adds ranges, scans, and the writes to the store."""

    def __init__(self, store: RocksStore | MemoryStore, generation: int) -> None:
        self.store = store
        self._beneath: Overlay | None = getattr(store, "overlay", None)
        """If this overlay is a write set: the replica's overlay, which serves as its store."""
        self.generation = generation
        self.data_prefix = layout.prefix(generation, layout.DATA)
        self.rows: dict[bytes, bytes | None] = {}
        """Unwritten rows by full key, None where deleted; `apply.apply_fast_path` changes them."""
        self.size_hint = 0
        """The approximate size of the unwritten rows, without the shadow pages. Code that adds to
        `rows` directly has to add here too."""
        self.shadows = ShadowPages()
        self.replaced = 0
        """How many changes since the last `write` replaced an unwritten row."""
        self._applied_key = layout.applied_key(generation)
        self.digest = layout.decode_applied(store.get(self._applied_key))[3]
        """The digest of all changes (see `codec.digest_change`); `apply.apply_fast_path` continues
        it."""
        self.key_index = key_index.KeyIndex(self.data_prefix)
        """The keys of a data group's DATA rows: `shardkv.types.keyspace` keeps it up to date, and
        `load_keys` fills it after a start."""
        self.large: set[bytes] = set()
        """The keys of DATA rows whose values, or elements, can have more than
        limits.CACHED_ROW_BYTES, as far as they are known. Code that changes `rows` directly has to
        change this too."""
        self.awaited: dict[bytes, Any] = {}
        """By the key of a DATA row: the tickets that wait for it. See `shardkv.tickets.lines`."""
        self.signalled: dict[bytes, None] = {}
        """The awaited keys that were written, until their tickets are served."""
        self.unnoted: dict[bytes, list[Any]] = {}
        """By delivery tag, oldest first: the tickets that await a note of Celery."""
        self.noted: list[list[Any]] = []
        """For each note that the present command has written: the `unnoted` tickets with the note's
        delivery tag, in the note's bucket."""
        self.arrivals: dict[bytes, array[int]] = {}
        """By the key of a monitored list or sorted set: a counter of the elements added to it."""
        self._ranges: list[Range] = []
        """The unwritten range deletions: in order, and none touches another one."""
        self._work_bytes = 0

    @property
    def work_bytes(self) -> int:
        """The work done so far, as `limits.COMMAND_WORK_BYTES` counts it."""
        return work_of(self)

    def add_work(self, work_bytes: int) -> None:
        """Count work that was not the reading or writing of a row."""
        self._work_bytes += work_bytes

    @property
    def in_memory(
        self,
    ) -> tuple[dict[bytes, bytes | None], row_cache.RowCache | dict[bytes, bytes | None]]:
        """The maps that compiled code searches before it calls `get`: unwritten and cached rows.

        None at a key means that there is no such row. Both maps are valid until the next
        `delete_range` or write to the store.
        """
        # An unwritten range deletion may cover cached rows, so the cache cannot be used then.
        return self.rows, {} if self._ranges else self.store.cached

    def get(self, key: bytes) -> bytes | None:
        """Return the row at the full key, None if there is none."""
        rows = self.rows
        if key in rows:
            return rows[key]
        if self._ranges and self._deleted(key):
            return None
        return self.store.get(key)

    def head(self, key: bytes) -> Head | None:
        """Return the head of the row at the full key, None if there is none."""
        rows = self.rows
        if key in rows:
            row = rows[key]
            return None if row is None else head_of(row)
        if self._ranges and self._deleted(key):
            return None
        return self.store.head(key)

    def put(self, key: bytes, row: bytes) -> None:
        """Set the row at the full key."""
        self._change(key, row)
        if len(row) > limits.CACHED_ROW_BYTES and key.startswith(self.data_prefix):
            self.large.add(key)
        else:
            self.large.discard(key)
        self._work_bytes += len(row)
        self.digest = codec.digest_change(self.digest, key, row)

    def delete(self, key: bytes) -> None:
        """Remove the row at the full key, if there is one."""
        self._change(key, None)
        self.large.discard(key)
        self.digest = codec.digest_change(self.digest, key, None)

    def _change(self, key: bytes, row: bytes | None) -> None:
        """Set or remove an unwritten row; `apply.apply_fast_path` does the same."""
        rows = self.rows
        # This needs only one lookup for a new key. If `setdefault` does not make the dict grow, the
        # key had an unwritten row already, which is then replaced.
        pending = len(self.rows)
        old = rows.setdefault(key, row)
        if len(rows) == pending:
            rows[key] = row
            self.replaced += 1
            self.size_hint -= len(key) + len(old or b"")
        self.size_hint += len(key) + len(row or b"")

    def on_page(self, key: bytes, first_number: int) -> None:
        """Called after a command has put or deleted a row of a tree: see `ShadowPages.note`."""
        taken_bytes = self.shadows.note(self.rows, key, self.rows[key], first_number)
        self.size_hint -= taken_bytes

    def set_applied(self, index: int, term: int, clock_ms: int, digest: int | None = None) -> None:
        """Set how far the replica has applied; the host does this after each range.

        If the next entry may have begun, `self.digest` covers a part of it. Then pass the `digest`
        as it was at the end of the entry at `index`.
        """
        if digest is None:
            digest = self.digest
        self.rows[self._applied_key] = layout.encode_applied(index, term, clock_ms, digest)

    def exceeds(self, count: int, size_bytes: int) -> bool:
        """Return whether the unwritten rows have reached this number or this size.

        Shadow pages do not count, because they can be spilled outside of the atomic batch.
        """
        return len(self.rows) - len(self.shadows.sizes) >= count or self.size_hint >= size_bytes

    def release_shadows(self) -> None:
        """Make the shadow pages ordinary rows, and let there be no new ones."""
        self.size_hint += self.shadows.forget([*self.shadows.sizes])
        self.shadows.room_bytes = 0

    def index_key(self, key: bytes, row: bytes, expiry_ms: int) -> None:
        """Add the row of a client's key to `key_index`, and to `large` if it has large elements."""
        paged = bool(row[0] & layout.PAGED)
        self.key_index.put(key, expiry_ms, paged)
        # The first byte of a row has its flags. The first field of a tree's root is the size of its
        # largest long value.
        if row[0] == layout.PAGED_STRING or (
            paged and tree.decode_root(codec.decode_row(row)[2])[0] > limits.CACHED_ROW_BYTES
        ):
            self.large.add(key)

    def _deleted(self, key: bytes) -> bool:
        """Whether an unwritten range deletion covers the key."""
        return covers(self._ranges, key)


def work_of(rows: Overlay) -> int:
    """Return `rows.work_bytes`. Compiled code calls this in C, but looks a property up by name."""
    copied_bytes = rows.store.copied_bytes if rows._beneath is None else work_of(rows._beneath)
    return rows._work_bytes + copied_bytes
