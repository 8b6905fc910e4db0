"""The rows of a state machine: an overlay of unwritten rows above the state store.

Each replica has one `ReplicaRows`, through which its state machine reads and changes all of its
state. `eraft.node.disk.writing` decides when the changes go to the store. The base class `Overlay`
handles single rows. This file adds range deletions, scans and the writes to the store.

The object also carries the state that commands share with the node, such as the group's settings
and its pending events. *The host* is the node's code that drives the state machine.
`eraft.storage.rows` explains the kinds of rows, such as DATA and META.

A *staged write* stores a huge overlay in many batches, and still atomically: see
`eraft.storage.staging`. While a move copies a bucket, a *dirty mark* records that a row of it has
changed, and has to be copied again. A *large row* is one that is too large for the row cache.
"""

from bisect import bisect_left
from collections import defaultdict, deque
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from types import SimpleNamespace
from typing import Generic, Protocol, TypeAlias, TypeVar, cast

from eraft import features, limits
from eraft._impl import row_codec as codec
from eraft._impl import row_slices
from eraft.errors import StoreStalled
from eraft.storage import rows as layout
from eraft.storage import staging, undo_records
from eraft.storage.items import decode_conf, encode_conf
from eraft.storage.key_ranges import Range, add_range, covers
from eraft.storage.longest_trees import LongestTrees
from eraft.storage.matched_keys import MatchedKeys
from eraft.storage.memory_store import MemoryScan, MemoryStore
from eraft.storage.overlay import Overlay
from eraft.storage.range_size import RangeSize
from eraft.storage.rocks import RocksScan, RocksStore
from eraft.storage.sliced_scan import SlicedScan
from eraft.storage.token_filters import PERHAPS
from eraft.types import ConfState, ReplicaAddress

__all__ = ["MemoryStore", "ReplicaRows", "RocksStore", "StateStore"]

LARGE_ROWS = 64 * 1024
"""A replica tracks the keys of at most this many rows that are too large for the row cache."""
FLUSH_SPARED_KEYS = 64
"""A client may WATCH a key that does not exist. A range deletion, as by FLUSHDB, does not change
such a key, but it takes a scan to prove that the key is still missing. So a deletion checks only
this many of these keys, the most recently watched. The others count as changed."""
NO_TOKENS = -1
"""The token period of a group that has never had an idempotency token."""
_PAUSES_PER_LOAD = 4
"""One call of `load_keys` continues its scan through at most this many slices. It does not stop at
the first pause, because a new scan seeks in every file and loses the readahead."""
_UP_TO = b"deleted up to "
_Row = TypeVar("_Row", bound=bytes | None)


StateStore: TypeAlias = RocksStore | MemoryStore
"""An ordered map of bytes with atomic batches, one for each node, shared by its replicas.

After a crash it holds some prefix of the batches that were written, at least all of those before
the last `flush` that returned."""


class KeyObserver(Protocol):
    """The receiver of keyspace notifications: see `eraft.shardkv.notifications`."""

    names: frozenset[bytes]
    """The notifications that it records. It ignores all others."""

    def notify(self, index: int, name: bytes, row_key: bytes) -> None:
        """Record a notification of the entry at `index`."""

    def before_put(self, index: int, row_key: bytes, clock_ms: int) -> None:
        """Record `expired` and `new`, as far as they apply to a key that gets a new value."""


class ReplicaRows(Overlay):
    """The rows of one replica: an overlay of unwritten rows above the store.

    The overlay collects the writes of a state machine while a range of entries is applied, and the
    rows that say how far it has applied. `write` hands all of them to the store in one atomic
    batch; `write_step` does the same for a huge overlay, in many calls. The host calls them only
    between applied ranges, so no crash separates the state from the applied index. Reads see the
    overlay, so a state machine reads its own writes.

    `digest` covers everything that was ever written here, in order; the replicas of a group compare
    it. It is kept in the row that says how far the replica has applied, which it does not cover.
    """

    store: StateStore

    def __init__(self, store: StateStore, generation: int) -> None:
        super().__init__(store, generation)
        self.expiry_prefix = layout.prefix(generation, layout.EXPIRY)
        self.late_expiries = False
        """Whether a row's expiry index entry may stay when its TTL is extended.

        The entry then finds the row alive, and is replaced by a later one. Release 040397c would
        forget the row instead, so this is only for clusters that cannot go back to it.
        """
        # A group logs its protocol version only once that is at least GROUP_CONFIG. Until then, the
        # log does not tell which older version is in use, so all count as GROUP_CONFIG - 1.
        self.protocol = features.GROUP_CONFIG - 1
        """The version of formats and protocols by the group's own log, as of these rows.
        `shardkv.group_config` keeps this and the next two up to date."""
        self.budget_bytes = limits.GATHERED_BYTES
        """The memory budget of commands."""
        self.max_returns = 0
        """How often a job may return to its queue before it is set aside. While this is 0, the
        group counts no returns and awaits no notes."""
        self.partial = False
        """Whether an entry is partly applied: the rows then belong to no applied index."""
        self.torn = False
        """Whether a single command is partly applied. Nothing may read the rows then."""
        self.may_stage = False
        """Whether a huge overlay is written in steps. Releases of protocol 2 know no STAGED rows,
        so this is only for clusters that cannot go back to them."""
        self.staging: staging.Staging | None = None
        """The staged write that is under way: no entry may be applied until it is done."""
        self.importing = False
        """Whether the entry that is applied has rows that a move copies from another group."""
        self.notifier: KeyObserver | None = None
        """None while keyspace notifications are off."""
        self.changed: list[bytes | int] | None = None
        """The keys of the DATA rows that have changed. It is None unless this replica leads, and
        clients track keys of the group. A number in the list names the origin of the keys that
        follow it: see `shardkv.changed_keys`."""
        self.has_pages = False
        """Whether the group has ever had PAGE rows; `shardkv.types.pages` keeps this and the next
        two up to date."""
        self.has_garbage = False
        """Whether there may be GARBAGE rows that no sweep is under way for."""
        self.new_pages = 0
        """How many PAGE rows were added since the leader looked last."""
        self.on_large_tree: Callable[[bytes, int], None] = lambda key, elements: None
        """Called when a collection with a large element is written."""
        self.events: defaultdict[int, list[list[bytes]]] = defaultdict(list)
        """The events that applied entries have caused, by the index of their entry: see
        `shardkv.events`. The replica moves them to its ring."""
        self.marked: list[Range] = []
        """Key ranges that another group copies: `write` adds dirty marks for their changes."""
        self.large_rows: set[bytes] | None = None
        """The keys of all large rows, once `load_keys` has run. None if there were ever more
        than LARGE_ROWS, until all keys are deleted at once, as by FLUSHALL."""
        self.token_period = NO_TOKENS
        """The newest period that has idempotency tokens, 0 once all are gone.
        `eraft.shardkv.idempotency` keeps this and the filters up to date."""
        self.token_filters = [bytearray(PERHAPS) for _ in layout.TOKENS]
        """The filter for each kind of tokens: see `TokenFilters`."""
        self.longest: LongestTrees | None = None
        """The longest collections. None unless the DATA rows are keys of clients."""
        self.matched: MatchedKeys | None = None
        """The keys that may belong to job queues. None unless the node looks for queues."""
        self.matched_in_caches: list[MatchedKeys] = []
        """The same for each cache database that spares queues. Each has its own, so that the keys
        of other databases cannot crowd out its matches."""
        self.sizes: list[RangeSize] = []
        """The ranges whose sizes each write keeps up to date."""
        self.draws = SimpleNamespace(count=0)
        """Counts the reads that have made a random choice. Write sets share this counter."""
        self._too_many_large = False
        """Whether `large` was dropped at LARGE_ROWS, and so lacks some large rows."""
        self._meta_prefix = layout.prefix(generation, layout.META)

    @property
    def pending(self) -> int:
        """The number of rows and range deletions that wait; never 0 during a staged write."""
        return len(self.rows) + len(self._ranges) or (0 if self.staging is None else 1)

    @property
    def needs_steps(self) -> bool:
        """Whether the overlay has to be written by `write_step`."""
        return self.staging is not None or (
            self.may_stage and staging.is_needed(self.rows, self.size_hint)
        )

    def size_of(self, size: RangeSize) -> int:
        """Return the bytes that a range of `sizes` will have once the overlay is written."""
        return size.after(self.rows, self._ranges)

    def known_deadline_ms(self, key: bytes) -> int:
        """Return the expiry time of a DATA row, 0 if it has none or does not exist.

        For programs written for earlier releases: eraft itself asks `key_index`.
        """
        head = self.head(key)
        if head is None:
            return 0
        row, _ = head
        _, expiry_ms, _ = codec.decode_row(row)
        return expiry_ms

    def get_many(self, keys: Sequence[bytes]) -> list[bytes | None]:
        """Return the row at each full key, None where there is none.

        As with `RocksStore.get_many` the list may end early, but it has at least one row.
        """
        rows = self.rows
        if not rows and not self._ranges:
            return self.store.get_many(keys)
        found: list[bytes | None] = [None] * len(keys)
        wanted: list[int] = []
        size_bytes = 0
        for index, key in enumerate(keys):
            if key in rows:
                row = found[index] = rows[key]
                size_bytes += 0 if row is None else len(row)
                if size_bytes > limits.ROWS_FETCHED_BYTES:
                    del found[index + 1 :]
                    break
            elif not (self._ranges and self._deleted(key)):
                wanted.append(index)
        if wanted:
            values = self.store.get_many([keys[index] for index in wanted])
            for index, value in zip(wanted, values, strict=False):
                found[index] = value
            if len(values) < len(wanted):
                del found[wanted[len(values)] :]
        return found

    def discard(self, key: bytes) -> None:
        """Remove an obsolete row on this replica alone; the digest does not cover the removal."""
        self.rows[key] = None
        self.size_hint += len(key)

    def delete_range(self, start: bytes, end: bytes) -> None:
        """Remove every row with start <= key < end."""
        # A shadow page could be spilled before this deletion is written, which would then delete
        # that page too.
        self.release_shadows()
        # `key_index.absent` lists the keys that were missing when a client watched them. `drop`
        # removes those in the range from that table, after which WATCH counts them as changed. This
        # deletion does not change a key that is still missing, so such keys are put back.
        still_absent = self._find_absent(start, end)
        for key in codec.sorted_rows(self.rows, start, end)[0]:
            del self.rows[key]
        self.key_index.drop(start, end)
        self.key_index.absent.update(still_absent)
        if self.longest:
            self.longest.drop(start, end)
        self.large -= {key for key in self.large if start <= key < end}
        # Once all keys are deleted, no large row is unknown, so tracking them can begin again.
        if start <= self.data_prefix and end >= layout.prefix_end(self.data_prefix):
            self._too_many_large = False
        if start < end:
            add_range(self._ranges, start, end)
            self.size_hint += len(start) + len(end)
            self.digest = digest_deleted_range(self.digest, start, end)

    def _find_absent(self, start: bytes, end: bytes) -> list[tuple[bytes, int]]:
        """Return the newest items of `key_index.absent` in a range that still have no row.

        That table holds each row key only up to its checksum, without the client's key. So a key of
        the table is a prefix, and counts as missing only if no row begins with it.
        """
        items = [(key, value) for key, value in self.key_index.absent.items() if start <= key < end]
        return [(key, value) for key, value in items[-FLUSH_SPARED_KEYS:] if self._is_empty(key)]

    def _is_empty(self, prefix: bytes) -> bool:
        with closing(self.sliced_scan(prefix, layout.prefix_end(prefix), verify=False)) as scan:
            return all(row is None for _, row in scan)

    def meta(self, name: bytes) -> bytes | None:
        """Return the META row of that name, None if there is none."""
        return self.get(self._meta_prefix + name)

    def set_meta(self, name: bytes, value: bytes) -> None:
        """Set the META row of that name."""
        self.put(self._meta_prefix + name, value)

    def delete_meta(self, name: bytes) -> None:
        """Remove the META row of that name, if there is one."""
        self.delete(self._meta_prefix + name)

    def applied(self) -> tuple[int, int, int]:
        """Return index and term of the last applied entry and the replica's clock in ms."""
        return layout.decode_applied(super().get(self._applied_key))[:3]

    def stored_index(self) -> int:
        """Return an applied index that a start would find, if the store were flushed now.

        A staged write stores the applied index only after its commit mark. So a start that finds
        the new index can also recover all other rows of that write.
        """
        index, _, _, _ = layout.decode_applied(self.store.get(self._applied_key))
        return index

    def conf(self) -> tuple[ConfState, tuple[ReplicaAddress, ...]] | None:
        """Return the group's configuration and its members as of the last applied entry.

        None if no applied entry has changed it. ProtocolError if it is malformed.
        """
        row = super().get(layout.conf_key(self.generation))
        return None if row is None else decode_conf(row)

    def set_conf(self, conf: ConfState, members: Sequence[ReplicaAddress]) -> None:
        """Set the configuration, which the digest does not cover; the host does this on changes."""
        key = layout.conf_key(self.generation)
        self.rows[key] = encode_conf(conf, members)
        self.size_hint += len(key)

    def scan(
        self, start: bytes, end: bytes, *, verify: bool = True
    ) -> "RocksScan | MemoryScan | MergedScan[bytes]":
        """Return the rows with start <= key < end in key order, as of the call.

        The overlay is merged in, not written first: a write in the middle of an applied range would
        not be atomic.
        """
        stored = self.store.scan(start, end, verify=verify)
        overlay = self._overlay(start, end)
        return MergedScan(stored, stored.close, *overlay) if any(overlay) else stored

    def sliced_scan(
        self, start: bytes, end: bytes, *, verify: bool = True
    ) -> "SlicedScan | MemoryScan | MergedScan[bytes | None]":
        """Return the rows of `scan`, and between them keys with None, where the caller may pause.

        All rows before such a key have been returned. Close the scan after use.
        """
        stored = self.store.sliced_scan(start, end, verify=verify)
        overlay = self._overlay(start, end)
        return MergedScan(stored, stored.close, *overlay) if any(overlay) else stored

    def _overlay(
        self, start: bytes, end: bytes
    ) -> tuple[list[bytes], list[bytes | None], tuple[Range, ...]]:
        """Return the unwritten keys of a range, their rows, and all unwritten range deletions."""
        return *codec.sorted_rows(self.rows, start, end), tuple(self._ranges)

    def load_keys(self, limit: int) -> None:
        """Add the next keys to `key_index`, at most `limit` from the store.

        Each call scans the store anew: rows written since the last call may be anywhere.
        """
        index = self.key_index
        start = index.cursor
        if start is None:
            return
        end = layout.prefix_end(self.data_prefix)
        keys, rows, index.cursor = self._first_stored(start, end, limit)
        overlay = self._overlay(start, index.cursor or end)
        if any(overlay):
            merged = dict(_merge(zip(keys, rows, strict=True), *overlay))
            keys = [*merged]
            rows = [*merged.values()]
        flags, expiries_ms = row_slices.headers(rows)
        if any(flags):
            self._note(dict(zip(keys, rows, strict=True)))
        has_paged = any(each & layout.PAGED for each in set(flags))
        if has_paged or max(map(len, rows), default=0) > limits.CACHED_ROW_BYTES:
            for key, row, expiry_ms in zip(keys, rows, expiries_ms, strict=True):
                if len(row) > limits.CACHED_ROW_BYTES:
                    self.large.add(key)
                self.index_key(key, row, expiry_ms)
        else:
            # A deque of length 0 runs the calls faster than a loop would.
            deque(map(index.put, keys, expiries_ms), 0)
        self._check_large()

    def _first_stored(
        self, start: bytes, end: bytes, limit: int
    ) -> tuple[list[bytes], list[bytes], bytes | None]:
        """Return the store's first keys of a range, their rows, and where the rest begins."""
        keys: list[bytes] = []
        rows: list[bytes] = []
        left_bytes = limits.ROWS_FETCHED_BYTES
        with closing(self.store.sliced_scan(start, end, verify=False)) as scan:
            for _ in range(_PAUSES_PER_LOAD):
                new_keys, new_rows, size_bytes, pause = row_slices.take(
                    scan, limit - len(keys), left_bytes
                )
                keys += new_keys
                rows += new_rows
                left_bytes -= size_bytes
                if pause is None:
                    is_full = keys and (len(keys) >= limit or left_bytes <= 0)
                    return keys, rows, keys[-1] + b"\0" if is_full else None
        return keys, rows, pause

    @contextmanager
    def frozen(self) -> Iterator["ReplicaRows"]:
        """Yield a view of the rows as they are now, for reads of single rows.

        The view keeps RocksDB from freeing the disk space of rows that change meanwhile.
        """
        with closing(self.store.frozen()) as store:
            rows = type(self)(cast(StateStore, store), self.generation)
            rows.rows = self.rows.copy()
            rows._ranges = self._ranges.copy()
            rows.key_index.absent = self.key_index.absent
            rows.protocol = self.protocol
            rows.budget_bytes = self.budget_bytes
            yield rows

    def recover(self) -> None:
        """Resume an interrupted staged write, and drop orphaned spilled pages. Call this first."""
        rows, self.staging = staging.recover(self.store, self.generation)
        self.rows.update(rows)
        # A SPILLED row names pages that were written ahead of a batch that never came.
        for key, _ in self.scan(*layout.kind_range(self.generation, layout.SPILLED)):
            add_range(self._ranges, *undo_records.orphans(key))
            self.discard(key)
        _, _, _, self.digest = layout.decode_applied(super().get(self._applied_key))

    def spill(self, max_bytes: int) -> None:
        """Write some shadow pages to the store, ahead of the rows that refer to them.

        Raises:
            StoreStalled: nothing was written and the overlay is as it was.
        """
        pages = self.shadows.newest(max_bytes)
        undo = undo_records.undo_keys(pages)
        self._write({key: self.rows[key] for key in pages} | dict.fromkeys(undo, b""), ())
        self.shadows.forget(pages)
        for key in pages:
            del self.rows[key]
        # The deletion of the undo records waits in the overlay. So it is written in one batch with
        # the rows that refer to the pages.
        for key in undo:
            self.discard(key)

    def note_unwritten(self) -> None:
        """Let `longest` and `matched` see the unwritten rows, unless an entry is partly applied.

        Otherwise they see rows only when these are written, which a busy queue puts off for long.
        """
        if not self.partial:
            self._note(self.rows)

    def _note(self, rows: dict[bytes, bytes | None]) -> None:
        if self.longest:
            self.longest.note(rows)
        if self.matched:
            self.matched.note(rows)
        for matched in self.matched_in_caches:
            matched.note(rows)

    def write_step(self) -> None:
        """Write the next batch of a staged write, or the first; not while the rows are `partial`.

        Rows that change meanwhile, as by `discard`, stay in the overlay for the next write.

        Raises:
            StoreStalled: nothing was written and the overlay is as it was.
        """
        self.release_shadows()
        steps = self.staging or staging.begin(self.generation, self._slices(), self._ranges.copy())
        rows, ranges = steps.batch
        self._store(rows, ranges)
        if ranges:
            self._ranges.clear()
        for key in self.rows.keys() & rows.keys():
            if self.rows[key] is rows[key]:
                del self.rows[key]
        self.staging = steps if steps.advance() else None
        if self.staging is None:
            self._on_written()

    def _slices(self) -> Iterator[staging.Rows]:
        """Yield the overlay in slices, and then the dirty marks for these slices.

        The overlay may hold the deletion of a row's old mark, which has the same key as its new
        mark. The new marks come last, so that such a deletion cannot remove them.
        """
        slices = []
        for rows in staging.cut(self.rows.copy()):
            slices.append(rows)
            yield rows
        if self.marked:
            yield from map(self._marks, slices)

    def write(self) -> None:
        """Write all unwritten rows to the store in one atomic batch.

        The batch includes dirty marks for the rows in `marked`. So these marks cost nothing while
        entries are applied, but replicas have different ones, and the digest does not cover them.

        Raises:
            StoreStalled: nothing was written and the overlay is as it was.
        """
        if self.partial:
            raise StoreStalled("an entry is partly applied")
        self.release_shadows()
        if self.needs_steps:
            raise StoreStalled("many rows are being written")
        if not self.rows and not self._ranges:
            return
        rows = self.rows | self._marks(self.rows) if self.marked else self.rows
        self._store(rows, self._ranges)
        self.rows.clear()
        self._ranges.clear()
        self._on_written()

    def _store(self, rows: dict[bytes, bytes | None], ranges: Sequence[Range]) -> None:
        """Write a batch, and let the trackers of long collections and of queues see its rows."""
        self._write(rows, ranges)
        self._note(rows)

    def _write(self, rows: dict[bytes, bytes | None], ranges: Sequence[Range]) -> None:
        """Write a batch, and update `sizes`. They read the old rows, so they are asked first."""
        sizes_bytes = [it.after(rows, ranges) for it in self.sizes]
        self.store.write(rows, ranges)
        for size, size_bytes in zip(self.sizes, sizes_bytes, strict=True):
            size.on_written(size_bytes, ranges)

    def _on_written(self) -> None:
        self.size_hint = 0
        self.replaced = 0
        self._check_large()

    def _check_large(self) -> None:
        """Set `large_rows` once all large rows are known, and forget them if they are too many."""
        if len(self.large) > LARGE_ROWS:
            self._too_many_large = True
            # The group's write batch shares the old set until the next tick. Clearing that set
            # would tell the parser that no row is large, so it is replaced instead.
            self.large = set()
        known = self.key_index.cursor is None and not self._too_many_large
        self.large_rows = self.large if known else None

    def _marks(self, rows: dict[bytes, bytes | None]) -> dict[bytes, bytes | None]:
        """Return a dirty mark for each of these unwritten rows in a range of `marked`."""
        index = self.applied()[0].to_bytes(8, "big")
        prefixes = {
            kind: layout.prefix(self.generation, mark) for kind, mark in layout.DIRTY_MARKS.items()
        }
        keys = codec.sorted_rows(rows)[0]
        # A mark has the key of its row under another kind, and the applied index as its value.
        return {
            prefixes[start[layout.GENERATION_BYTES]] + key[layout.PREFIX_BYTES :]: index
            for start, end in self.marked
            for key in keys[bisect_left(keys, start) : bisect_left(keys, end)]
        }


def digest_deleted_range(digest: int, start: bytes, end: bytes) -> int:
    """Return the digest after the deletion of a range."""
    return codec.digest_change(digest, start, _UP_TO + end[layout.GENERATION_BYTES :])


class MergedScan(Generic[_Row]):
    """A scan of the store with the unwritten rows of an overlay above it."""

    def __init__(
        self,
        stored: Iterable[tuple[bytes, _Row]],
        close: Callable[[], None],
        own_keys: list[bytes],
        own_rows: list[bytes | None],
        ranges: tuple[Range, ...],
    ) -> None:
        self._close = close
        self._merged = _merge(stored, own_keys, own_rows, ranges)

    def __iter__(self) -> Iterator[tuple[bytes, _Row | bytes]]:
        return self._merged

    def __next__(self) -> tuple[bytes, _Row | bytes]:
        return next(self._merged)

    def close(self) -> None:
        """Release the store's scan; this one is exhausted afterwards."""
        self._close()
        self._merged.close()


def _merge(
    stored: Iterable[tuple[bytes, _Row]],
    own_keys: list[bytes],
    own_rows: list[bytes | None],
    ranges: tuple[Range, ...],
) -> Generator[tuple[bytes, _Row | bytes], None, None]:
    """Yield the stored rows and pauses, as an overlay changes them."""
    index = 0
    count = len(own_keys)
    for key, row in stored:
        while index < count and own_keys[index] < key:
            own_row = own_rows[index]
            index += 1
            if own_row is not None:
                yield own_keys[index - 1], own_row
        # If the overlay replaces this row, its own row is yielded before the store's next key.
        is_replaced = index < count and own_keys[index] == key
        if row is None or not (is_replaced or (ranges and covers(ranges, key))):
            yield key, row
    for own_key, own_row in zip(own_keys[index:], own_rows[index:], strict=True):
        if own_row is not None:
            yield own_key, own_row
