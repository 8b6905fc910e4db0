"""The state store on RocksDB, through rocksdict.

A node has one `RocksStore` for the applied rows of all its replicas, which use it through
`ReplicaRows`. The store adds a cache of rows, and turns RocksDB's errors into eraft's. The event
loop makes all reads and writes. Threads call only `flush`, `compact` and `prefetch`.
`rocks_options.py` has the settings, and `garbage.py` plans the compactions.

RocksDB keeps keys and small values in *table* files, and large values in *blob* files. A *pass* is
a compaction that eraft has planned, and it runs one *piece* of the key space at a time.
"""

import weakref
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NoReturn

from rocksdict import Cache, Rdict, RdictIter, ReadOptions, WriteBatch

from eraft import limits
from eraft._impl import row_cache
from eraft._impl import row_codec as codec
from eraft.errors import StorageError, StoreStalled
from eraft.storage.cache import Head, first_rows, head_of
from eraft.storage.frozen_store import FrozenStore
from eraft.storage.garbage import Garbage, Usage
from eraft.storage.key_ranges import Range, add_range
from eraft.storage.read_times import ReadTimes
from eraft.storage.rocks_bounds import COMPACTION, WRITE_BUFFER_BYTES
from eraft.storage.rocks_options import (
    BLOB_RENEWED,
    BLOB_RENEWED_IF_DEAD,
    BLOCK_CACHE_BYTES,
    compact_options,
    database_options,
    scan_options,
    write_options,
)
from eraft.storage.sliced_scan import SlicedScan
from eraft.storage.token_filters import TokenFilters

_UNKNOWN: Final = object()
"""Stands for a row that is not cached."""
_WAIT = ("Write stall", "No space left on device")
"""Errors after which RocksDB resumes by itself, once it has caught up or the disk has space.

After "Disk quota exceeded", RocksDB does not resume until it is opened again. So
`DataDirectory.free_bytes` includes quotas, and the node refuses writes before it reaches one.
"""
_NOT_FOUND = "key not found"
"""A snapshot of rocksdict reports a missing key by a plain `Exception` with this text."""
_REFUSALS = 40
"""After this many refused batches in a row, an idle RocksDB is told to schedule compactions."""
_RUNNING = ("rocksdb.num-running-flushes", "rocksdb.num-running-compactions")
_PROPERTIES = {
    "rows": "rocksdb.estimate-num-keys",
    "memory_tables_bytes": "rocksdb.cur-size-all-mem-tables",
    "table_readers_bytes": "rocksdb.estimate-table-readers-mem",
    "block_cache_bytes": "rocksdb.block-cache-usage",
    "files_bytes": "rocksdb.total-sst-files-size",
    "blob_files_bytes": "rocksdb.total-blob-file-size",
    "files_level0": "rocksdb.num-files-at-level0",
    "flushes_pending": "rocksdb.num-immutable-mem-table",
    "compaction_pending_bytes": "rocksdb.estimate-pending-compaction-bytes",
    "write_stopped": "rocksdb.is-write-stopped",
}
_FILTER = b"fullfilter."
"""The prefix of a filter's name in a table's index of its parts (`kFullFilterBlockPrefix`)."""
_TAIL_BYTES = 512
"""`lacks_filter` searches this many bytes at the end of a table. They hold the index of its parts,
which takes some 200 bytes, and a footer of 53 bytes."""


class RocksScan:
    """The rows of a range as they were when the scan was made.

    It pins files and memory of the database until it is exhausted or closed. An iterator of the
    database sees one moment for as long as it lives (those of rocksdict's own snapshots do not).
    """

    def __init__(self, rows: RdictIter, options: ReadOptions, path: str) -> None:
        self._rows: RdictIter | None = rows
        self._options = options  # rocksdict's iterator borrows the bound in it
        self._path = path

    def __iter__(self) -> Iterator[tuple[bytes, bytes]]:
        return self

    def __next__(self) -> tuple[bytes, bytes]:
        rows = self._rows
        if rows is None:
            raise StopIteration
        try:
            if rows.valid():
                row = rows.key(), rows.value()
                rows.next()
                return row
            rows.status()
        except Exception as error:
            raise StorageError(f"{self._path}: cannot scan: {error}") from error
        self.close()
        raise StopIteration

    def close(self) -> None:
        """Release what is pinned; the scan is exhausted afterwards."""
        self._rows = None


class RocksStore:
    """The state store of a node: one RocksDB database with one column family.

    RocksDB's own write-ahead log is off: unflushed rows are applied again from eraft's log. Writers
    are never put to sleep (`no_slowdown`): where RocksDB would stall them, `write` raises
    StoreStalled. Any other error of RocksDB is a StorageError, after which the node has to stop:
    once the database is opened again, a failed write may be there or not.
    """

    def __init__(
        self,
        path: str,
        write_buffer_bytes: int = WRITE_BUFFER_BYTES,
        cache_bytes: int = limits.MIN_CACHE_BYTES,
    ) -> None:
        """Open the database in directory `path`, and create it if it does not exist.

        On disk it takes at most three times the size of its rows and OVERHEAD_BUFFERS times
        `write_buffer_bytes`. The rows of an open snapshot are kept in addition to that.
        The caches of rows and blocks grow to `cache_bytes` together.

        Raises:
            StorageError: it is locked by a process, damaged, not writable, or the disk is full.
        """
        self.path = path
        self.stalls = 0
        """The number of all batches that were refused with StoreStalled."""
        self._refusals = 0
        """The number of batches refused since the last accepted one."""
        self.token_filters = TokenFilters()
        self.read_times = ReadTimes()
        self.copied_bytes = 0
        """Total size of the rows that were read from the database since they were not cached."""
        self._scans: weakref.WeakSet[RocksScan | SlicedScan | FrozenStore] = weakref.WeakSet()
        self.deleted: list[Range] = []
        """Deleted ranges whose rows still take disk space, until `compact`."""
        self._rewritten_bytes = COMPACTION * write_buffer_bytes
        """One call of `compact` rewrites about this many bytes to add filters. It is also the size
        of one piece of a pass: see `eraft.storage.garbage`."""
        self._blocks = Cache(BLOCK_CACHE_BYTES)
        self._cache_bytes = cache_bytes
        self.cached = row_cache.RowCache(cache_bytes - BLOCK_CACHE_BYTES)
        """The row cache, which saves calls into RocksDB. None at a key means that there is no
        row."""
        self._misses = 0
        self._last_large: dict[bytes, bytes] = {}
        """The large row that was read last: if many clients read it, it is copied once."""
        options = database_options(self._blocks, write_buffer_bytes)
        try:
            # Without the last argument, rocksdict takes the settings with which the database was
            # open before, and loses the filter and the cache, which RocksDB cannot store.
            self._database = Rdict(path, options, {"default": options})
            self._unchecked: list[dict[str, Any]] = self._database.live_files()
            """Files that may lack a filter: earlier releases wrote them so after a restart."""
        except Exception as error:
            raise StorageError(f"{path}: {_open_error(str(error))}") from error
        self.garbage = Garbage(self._unchecked, self._rewritten_bytes)
        self._renewed = BLOB_RENEWED
        """The share of the blob files that compactions rewrite, as RocksDB is now configured."""
        self._sorted_rows = write_options(True)
        self._with_ranges = write_options(False)

    def get(self, key: bytes) -> bytes | None:
        """Return the value of `key`, None if there is none."""
        cached = self.cached.get(key, _UNKNOWN)
        if cached is not _UNKNOWN:
            return cached  # type: ignore[return-value]
        if key in self._last_large:
            return self._last_large[key]
        value = self._read(key)
        self._misses += 1
        self.cached.put(key, value)
        if value is not None:
            self.copied_bytes += len(value)
            if len(value) > limits.CACHED_ROW_BYTES:
                self._last_large = {key: value}
        return value

    def _read(self, key: bytes) -> bytes | None:
        """Return the value of `key` from the database. All reads but scans pass through here."""
        times = self.read_times
        # Reads are timed to detect a slow disk. Unless some were late recently (`alert`), a fast
        # read is not reported, which saves a system call.
        if times.alert:
            times.begin()
        started_s = times.clock()
        try:
            value: bytes | None = self._database.get(key)
        except Exception as error:
            raise StorageError(f"{self.path}: cannot read: {error}") from error
        duration_s = times.clock() - started_s
        if duration_s > limits.FAST_READ_S or times.alert:
            times.add(duration_s, len(value or b""))
        return value

    def head(self, key: bytes) -> Head | None:
        """Return the head of the row at `key`, None if there is none."""
        head = self.cached.large_head(key)
        if head is None:
            row = self.get(key)
            head = None if row is None else head_of(row)
        return head

    def get_many(self, keys: Sequence[bytes]) -> list[bytes | None]:
        """Return the value of each key, None where there is none.

        The list ends early once its values have more than limits.ROWS_FETCHED_BYTES.
        """
        return first_rows(keys, self.get)

    def prefetch(self, keys: list[bytes]) -> None:
        """Bring the blocks of these rows into the caches of RocksDB and of the kernel.

        Any thread may call it until `close`. With a list, rocksdict reads without the GIL.
        """
        # The `get` that follows a prefetch reports any error.
        with suppress(Exception):
            self._database.get([*keys])

    def scan(self, start: bytes, end: bytes, *, verify: bool = True) -> RocksScan:
        """Return the rows with start <= key < end in key order, as of now.

        To `verify` the checksum of a large row takes twice as long as to read it.
        """
        options = scan_options(verify)
        # If `end` is below `start`, the range is empty.
        options.set_iterate_upper_bound(max(start, end))
        try:
            rows = self._database.iter(options)
            rows.seek(start)
        except Exception as error:
            raise StorageError(f"{self.path}: cannot scan: {error}") from error
        scan = RocksScan(rows, options, self.path)
        self._scans.add(scan)
        return scan

    def frozen(self) -> FrozenStore:
        """Return all rows as of now, to be read one by one."""
        snapshot = self._database.snapshot()

        def read(key: bytes) -> bytes | None:
            try:
                return bytes(snapshot[key])
            except Exception as error:
                if str(error) == _NOT_FOUND:
                    return None
                raise StorageError(f"{self.path}: cannot read: {error}") from error

        frozen = FrozenStore(read)
        self._scans.add(frozen)
        return frozen

    def sliced_scan(self, start: bytes, end: bytes, *, verify: bool = True) -> SlicedScan:
        """Return the rows of `scan`, with chances to pause if `read_times` has a clock."""
        options = scan_options(verify)
        clock = self.read_times.clock
        scan = SlicedScan(self._database.iter, options, (start, end), clock, self.path)
        self._scans.add(scan)
        return scan

    def write(
        self,
        rows: dict[bytes, bytes | None],
        ranges: Sequence[tuple[bytes, bytes]] = (),
    ) -> None:
        """Atomically delete the ranges, then put (or, for None, delete) the rows.

        Raises:
            StoreStalled: nothing was written; RocksDB flushes or compacts, try again later.
            StorageError: anything else; the node has to stop.
        """
        if self._database.property_int_value(_PROPERTIES["write_stopped"]):
            # RocksDB would certainly refuse the batch, and a large one takes long to make.
            self._refuse(self._stall_cause())
        ranges = [(start, end) for start, end in ranges if start < end]
        changes = WriteBatch(raw_mode=True)
        for start, end in ranges:
            changes.delete_range(start, end)
        # RocksDB inserts sorted rows several times as fast.
        keys, values = codec.sorted_rows(rows)
        if None in values:
            for key, row in zip(keys, values, strict=True):
                if row is None:
                    changes.delete(key)
                else:
                    changes.put(key, row)
        else:
            # This takes a third less time than a loop.
            deque(map(changes.put, keys, values), 0)
        try:
            # `_sorted_rows` has insert hints, with which a range deletion would crash RocksDB.
            self._database.write(changes, self._with_ranges if ranges else self._sorted_rows)
        except Exception as error:
            if any(text in str(error) for text in _WAIT):
                self._refuse(str(error))
            raise StorageError(f"{self.path}: cannot write: {error}") from error
        self._refusals = 0
        self.garbage.count(keys, values)
        if ranges:
            for start, end in ranges:
                add_range(self.deleted, start, end)
            self.cached.delete(ranges)
        self.cached.update(rows)
        if ranges or any(key in rows for key in self._last_large):
            self._last_large = {}

    def _stall_cause(self) -> str:
        """Return why RocksDB has stopped writes."""
        value = self._database.property_int_value
        if any(map(value, _RUNNING)):
            return "Write stall: flushes and compactions are behind, as on a slow or full disk"
        if value("rocksdb.background-errors"):
            return "Write stall: a flush or compaction has failed, as on a full disk"
        return "Write stall: no compaction runs, as when the disk has no room for one"

    def _refuse(self, why: str) -> NoReturn:
        """Refuse a batch, as RocksDB takes none now.

        RocksDB cancels compactions for which the disk has too little space, and does not begin them
        again when it has more. A change of its options makes it look for work. That change syncs a
        file, so it is not made during an ordinary stall, while RocksDB keeps the disk busy.
        """
        self.stalls += 1
        self._refusals += 1
        running = map(self._database.property_int_value, _RUNNING)
        if self._refusals % _REFUSALS == 0 and not any(running):
            with suppress(Exception):  # it also writes a file, for which there may be no room
                self._database.set_options({"disable_auto_compactions": "false"})
        raise StoreStalled(f"{self.path}: {why}")

    def flush(self) -> None:
        """Wait until everything written before the call is on disk.

        It runs without the GIL and may take as long as the disk does: call it
        in a thread.

        Raises:
            StoreStalled: the disk is full. What was written is kept; flush again later.
        """
        try:
            self._database.flush(True)
        except Exception as error:
            if any(text in str(error) for text in _WAIT):
                raise StoreStalled(f"{self.path}: cannot flush: {error}") from error
            raise StorageError(f"{self.path}: cannot flush: {error}") from error

    @property
    def files_bytes(self) -> int:
        """The size of the files with rows, without those that are being written."""
        value = self._database.property_int_value
        return sum(value(_PROPERTIES[it]) or 0 for it in ("files_bytes", "blob_files_bytes"))

    @property
    def unflushed_bytes(self) -> int:
        """The size of the rows that are only in memory."""
        return self._database.property_int_value(_PROPERTIES["memory_tables_bytes"]) or 0

    @property
    def is_compacting(self) -> bool:
        """Whether a compaction writes new files, beside those that they will replace."""
        return bool(self._database.property_int_value("rocksdb.num-running-compactions"))

    @property
    def pinned_bytes(self) -> int:
        """The size of all tables while a sliced scan is open, and otherwise 0.

        Such a scan keeps the old files on the disk, so a compaction would only add new ones.
        """
        if not any(isinstance(it, SlicedScan) and it.is_open for it in self._scans):
            return 0
        return self._database.property_int_value(_PROPERTIES["files_bytes"]) or 0

    @property
    def wants_compaction(self) -> bool:
        """Whether `compact` may have something to do."""
        return bool(self.deleted or self._unchecked or self.garbage.pieces)

    def request_compaction(self) -> None:
        """Compact all rows soon, however few of them are deleted."""
        self.garbage.requested = True

    def plan_compaction(self, free_bytes: int, is_urgent: bool = False) -> bool:
        """Plan a pass of compactions if one is due, and return whether it is. `compact` runs it."""
        value = self._database.property_int_value
        blob_bytes = value(_PROPERTIES["blob_files_bytes"]) or 0
        dead_bytes = value("rocksdb.live-blob-file-garbage-size") or 0
        # Between passes, let RocksDB's own compactions rewrite more of the blob files while much of
        # these is garbage, and the disk has room for the copies.
        if not self.garbage.pieces:
            live_bytes = blob_bytes - dead_bytes
            is_dead = dead_bytes > max(live_bytes, self._rewritten_bytes) // 2
            has_room = not is_urgent and free_bytes > live_bytes
            with suppress(Exception):  # it writes a file, for which there may be no room
                self._renew(BLOB_RENEWED_IF_DEAD if is_dead and has_room else BLOB_RENEWED)
        if not self.garbage.may_be_due(is_urgent):
            return False
        usage = Usage(self._database.live_files(), blob_bytes, dead_bytes, free_bytes, is_urgent)
        self.garbage.plan(usage, BLOB_RENEWED)
        return bool(self.garbage.pieces)

    def compact(self) -> None:
        """Do compactions that RocksDB may never do by itself.

        They free the disk space of deleted ranges and rows. They also rewrite files that lack a
        Bloom filter, a few in each call. Call this in a thread, like `flush`. Each deleted range
        takes a fraction of a second, and a large one takes longer.

        Raises:
            StoreStalled: the disk is too full; try again later.
        """
        deleted, self.deleted = self.deleted, []
        try:
            for start, end in deleted:
                self._database.compact_range(start, end, compact_options(last_level_too=False))
            self._add_filters()
            if self.garbage.pieces:
                self._compact_piece()
        except Exception as error:
            if any(text in str(error) for text in _WAIT):
                raise StoreStalled(f"{self.path}: cannot compact: {error}") from error
            raise StorageError(f"{self.path}: cannot compact: {error}") from error

    def _compact_piece(self) -> None:
        garbage = self.garbage
        self._renew(garbage.blob_share)
        self._database.compact_range(*garbage.pieces[0], compact_options(last_level_too=True))
        # That was the last piece, so RocksDB's own compactions get their usual share again.
        if len(garbage.pieces) == 1:
            self._renew(BLOB_RENEWED)
        garbage.advance(self._database.live_files())

    def _renew(self, blob_share: float) -> None:
        """Set the share of the blob files that compactions rewrite, unless it is set already.

        Changing an option syncs a file, and holds the GIL meanwhile.
        """
        if blob_share != self._renewed:
            self._renewed = blob_share  # RocksDB takes it even if it cannot write that file
            self._database.set_options({"blob_garbage_collection_age_cutoff": f"{blob_share:f}"})

    def _add_filters(self) -> None:
        """Compact some of the files that lack a Bloom filter, so that they get one."""
        options = compact_options(last_level_too=True)
        left_bytes = self._rewritten_bytes
        while self._unchecked and left_bytes > 0:
            file = self._unchecked.pop()
            if lacks_filter(Path(self.path + file["name"])):
                # The range of a single key takes just this file, and what overlaps it further down.
                self._database.compact_range(file["start_key"], file["start_key"], options)
                left_bytes -= file["size"]

    def stats(self) -> dict[str, int]:
        """Return statistics, for operators and for backpressure before RocksDB stalls."""
        value = self._database.property_int_value
        stats = {name: value(key) or 0 for name, key in _PROPERTIES.items()}
        requested_steps = 1 if self.garbage.requested else 0
        return stats | {
            "stalls": self.stalls,
            "tombstones": self.garbage.tombstones,
            "compaction_steps_left": requested_steps + len(self.garbage.pieces),
            "cache_limit_bytes": self._cache_bytes,
            "row_cache_bytes": self.cached.size_bytes,
            "row_cache_hits": self.cached.hits,
            "row_cache_misses": self._misses,
        }

    def close(self) -> None:
        """Flush and close. Open scans and snapshots end: they would keep the database's lock."""
        for scan in list(self._scans):
            scan.close()
        try:
            self._database.close()
        except Exception as error:
            raise StorageError(f"{self.path}: cannot close: {error}") from error


def _open_error(text: str) -> str:
    """Return RocksDB's error, prefixed with a short explanation."""
    lowered = text.lower()
    if "no space left" in lowered or "disk quota exceeded" in lowered:
        return f"the disk is full: {text}"
    if "lock hold by" in lowered or "resource temporarily unavailable" in lowered:
        return f"the database is in use by another process: {text}"
    if "read-only file system" in lowered or "permission denied" in lowered:
        return f"not writable: {text}"
    if "corruption" in lowered:
        return f"the database is damaged, replace this node's replicas from their peers: {text}"
    return f"cannot open the database: {text}"


def lacks_filter(path: Path) -> bool:
    """Whether the file is a table without a Bloom filter; False if it was deleted meanwhile."""
    try:
        with path.open("rb") as file:
            file.seek(max(path.stat().st_size - _TAIL_BYTES, 0))
            return _FILTER not in file.read()
    except FileNotFoundError:
        return False
