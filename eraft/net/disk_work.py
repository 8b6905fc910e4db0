"""A node's work on the disk beside the event loop, and the opening and closing of its files.

`Server` calls `open_disk` at a start, which recovers the log and opens the store. `DiskWork` then
runs the slow operations that the node asks for, each kind in a thread of its own, and reports their
results on the event loop. The ticker also lets it measure the free space. The records of the log
are written by another thread, the log writer, which belongs to the `Shell`.

A *segment* is a file of the log, and is *prepared* before the log needs it. A *mark* of the disk
budget is an amount of free space below which the node gives something up, such as a kind of write.
"""

from __future__ import annotations

import asyncio
import logging
import os
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from eraft import limits
from eraft.errors import LogCorrupt, StorageError, StoreStalled
from eraft.net import disk_waits
from eraft.net.compactor import Compactor
from eraft.net.node_connection import guarded
from eraft.net.prefetch_threads import PrefetchThreads
from eraft.net.shell import Shell
from eraft.node.disk.disk_budget import DiskBudget
from eraft.node.options import NodeOptions
from eraft.node.prefetches import PrefetchBatch
from eraft.quoting import counted
from eraft.storage.borrowed_space import BorrowedSpace
from eraft.storage.directory import DataDirectory
from eraft.storage.log_files import DiskFiles
from eraft.storage.replica_rows import RocksStore
from eraft.storage.segments import Preparation
from eraft.storage.write_ahead_log import LogOptions, WriteAheadLog
from eraft.types import BUCKETS, METASERVER_GID

logger = logging.getLogger("eraft")

WRITTEN_BYTES_PER_S = 1024 * limits.MIB
"""A node fills its disk more slowly than this. Within this distance of the highest mark of its disk
budget, the node measures the free space in every tick."""


class Disk(NamedTuple):
    """The open parts of a node's data directory."""

    directory: DataDirectory
    files: DiskFiles
    log: WriteAheadLog | None
    """None if it is corrupt."""
    corrupt: str
    """Why the log is corrupt, "" if it is not."""
    store: RocksStore
    budget: DiskBudget

    def close(self) -> None:
        """Close the store and the log."""
        with _logged_if_unflushed():
            self.store.close()
        if self.log is not None:
            self.log.close()
        self.files.close()


def open_disk(directory: DataDirectory, options: NodeOptions) -> Disk:
    """Open the log and the store of a node."""
    budget = _fit_budget(directory, options)
    log_options = LogOptions(
        directory.identity.store_id,
        segment_size_bytes=budget.segment_bytes,
        retention_bytes=budget.retention_bytes,
    )
    cache_bytes = max(options.cache_bytes, limits.MIN_CACHE_BYTES)
    with ExitStack() as undo:
        files = DiskFiles(directory.log_path)
        undo.callback(files.close)
        log, corrupt = _recover_log(files, log_options)
        if log is not None:
            undo.callback(log.close)
        # The store is opened after the log, because it at once resumes the compactions that the
        # last stop has left, on all CPUs.
        store = RocksStore(directory.state_path, budget.unit_bytes, cache_bytes)
        undo.pop_all()
    return Disk(directory, files, log, corrupt, store, budget)


def _fit_budget(directory: DataDirectory, options: NodeOptions) -> DiskBudget:
    """Return the budget for the size of the disk, and warn if that is too small for it."""
    size_bytes = directory.size_bytes()
    budget = DiskBudget.of(options, size_bytes)
    if size_bytes < budget.needed_bytes:
        logger.warning(
            "the disk of %s is too small: it has %d MiB, and a node with these settings needs %d: "
            "see docs/reference/data-directory.md",
            directory.path,
            size_bytes >> 20,
            budget.needed_bytes >> 20,
        )
    return budget


def _recover_log(files: DiskFiles, options: LogOptions) -> tuple[WriteAheadLog | None, str]:
    """Return the log, or None and why it is corrupt."""
    started_s = time.monotonic()
    try:
        log = WriteAheadLog.open(files, options)
    except LogCorrupt as error:
        logger.critical("QUARANTINED: %s", error)
        return None, str(error)
    logger.info(
        "opened the Raft log: %s, %.1f MiB in %d ms",
        counted(len(log.groups), "group"),
        log.size_bytes / limits.MIB,
        (time.monotonic() - started_s) * 1000,
    )
    return log, ""


class DiskWork:
    """Prepares the segments of the log, flushes and compacts the store, and prefetches rows."""

    def __init__(self, shell: Shell, disk: Disk) -> None:
        self._shell = shell
        self._disk = disk
        self._store = disk.store
        self._loop = asyncio.get_running_loop()
        # A long flush must not keep a segment from being ready in time.
        self._flusher = ThreadPoolExecutor(1, "eraft-flush")
        self._preparer = ThreadPoolExecutor(1, "eraft-segment")
        self._compactor = Compactor(shell, disk.store, disk.budget)
        self._prefetcher = PrefetchThreads(shell, disk.store)
        self._waits = disk_waits.counter_for(Path(disk.store.path))
        disk.store.read_times.count_waits = self._waits.count
        disk.store.read_times.clock = time.monotonic
        self._borrowed = BorrowedSpace(disk.budget.compaction_bytes)
        self._loop.add_reader(shell.log_writer, shell.poll_log_writer)

    def prepare_segments(self) -> None:
        """Make the segments that the log needs next."""
        for preparation in self._shell.node.log.preparations():
            self._prepare(preparation)
            # Measure the free space now: on a small disk, the writes between two ticks can pass
            # several marks of the disk budget.
            self._loop.call_soon(self._tick_early)

    def _prepare(self, preparation: Preparation) -> None:
        log = self._shell.node.log

        def finished(future: asyncio.Future[None]) -> None:
            error = future.exception()
            if error is None:
                log.on_prepared(preparation)
            elif isinstance(error, OSError):
                log.on_prepare_failed(preparation, error)
            else:
                self._shell.fail(error)

        future = self._loop.run_in_executor(self._preparer, preparation.run, self._disk.files)
        future.add_done_callback(lambda it: guarded(self._shell, partial(finished, it)))

    def flush_store(self) -> None:
        """Flush the store, and tell the node when that is done."""

        def finished(future: asyncio.Future[None]) -> None:
            shell = self._shell
            error = future.exception()
            if error is not None and not isinstance(error, StoreStalled):
                shell.fail(error)
                return
            shell.set_time()
            try:
                shell.node.on_store_flushed(done=error is None)
            except Exception as failure:
                shell.fail(failure)
            shell.schedule()

        self._loop.run_in_executor(self._flusher, self._store.flush).add_done_callback(finished)

    def prefetch(self, batches: list[PrefetchBatch]) -> None:
        """Read rows ahead of the event loop, and tell the node when that is done."""
        self._prefetcher.submit(batches)

    def tick(self) -> None:
        """Measure the free space if writes could pass a mark within a second."""
        node = self._shell.node
        near_bytes = self._disk.budget.move_mark_bytes + WRITTEN_BYTES_PER_S
        # Applying is paused until the compactions are done, so look at them in every tick.
        if node.turn.throttled:
            self._compactor.begin_if_due()
            self._measure_space(is_compacted=not self._compactor.is_running)
        elif node.disk_space.free_bytes < near_bytes:
            self._measure_space()

    def _tick_early(self) -> None:
        """Run `tick` between two ticks of the node."""
        shell = self._shell
        if not shell.ended.done():
            shell.set_time()
            try:
                self.tick()
            except Exception as error:
                shell.fail(error)
            shell.schedule_if_needed()

    def _measure_space(self, is_compacted: bool = False) -> None:
        """Tell the node how much space is free, and how that is about to change.

        Running compactions will return the space that they have borrowed. Rows that are only in
        memory will take space. `is_compacted` says that no compaction runs, and none can begin.
        """
        node = self._shell.node
        store = self._store
        disk = self._disk
        was_compacting = store.is_compacting
        free_bytes = disk.directory.free_bytes()
        # Ordinary writes do not change this sum. So if it shrinks during a compaction, the
        # compaction has borrowed the difference.
        share_bytes = free_bytes + store.files_bytes + (disk.log.size_bytes if disk.log else 0)
        if not (was_compacting or store.is_compacting):
            self._borrowed.on_idle(share_bytes, self._loop.time())
        owed_bytes = store.unflushed_bytes + sum(it.unstored_bytes for it in node.replicas.values())
        due_bytes = self._borrowed.estimate(share_bytes) - owed_bytes
        node.on_free_disk(free_bytes, due_bytes, is_compacted)

    def measure(self) -> None:
        """Do the work of each second: measure the space, retry segments, and begin compactions."""
        self._measure_space()
        if self._disk.log is not None and not self._shell.node.quarantined:
            self._disk.log.retry_preparation()
            self.prepare_segments()
        # The estimate of the garbage also looks at how far the numbers of large rows and of keys
        # drop. The arguments of `count` select all buckets, and include the expired keys.
        garbage = self._store.garbage
        garbage.count_large_rows(self._large_rows())
        for rows in (it.rows for it in self._shell.node.replicas.values()):
            garbage.count_keys(rows.data_prefix, rows.key_index.count(b"\1" * BUCKETS, 0))
        self._compactor.begin_if_due()

    def _large_rows(self) -> int | None:
        """Return the number of large rows of all data groups, None if one does not know its own."""
        replicas = self._shell.node.replicas
        known = [it.rows.large_rows for gid, it in replicas.items() if gid != METASERVER_GID]
        return None if None in known else sum(len(rows or ()) for rows in known)

    async def close(self, *, clean: bool) -> None:
        """End the threads, flush the store and close the files.

        After a `clean` stop, the rows that are still in overlays are written first.

        Neither the log writer nor a flush that waits for a stalled store can be interrupted, so
        this may never return. Ending the process meanwhile loses nothing.
        """
        log_writer = self._shell.log_writer
        self._loop.remove_reader(log_writer)
        closer = ThreadPoolExecutor(1, "eraft-close")  # the loop's own pool may be a program's
        await self._loop.run_in_executor(closer, log_writer.close)
        # The shell polls the log writer while its record is `quiet`, which means that its end wakes
        # nobody. This call clears that flag, so no late event reads the closed descriptor.
        log_writer.heard()
        os.close(log_writer.fileno())
        await self._loop.run_in_executor(closer, self._prefetcher.close)
        self._waits.close()
        with _logged_if_unflushed():
            if clean:
                self._shell.node.writing.write_all()
        # Closing the store flushes it too, but holds the GIL meanwhile. The watchdog of `Server`
        # could then not end a process whose disk hangs.
        with suppress(StorageError):  # closing the store reports it
            await self._loop.run_in_executor(self._flusher, self._store.flush)
        for end in (self._flusher.shutdown, self._preparer.shutdown, self._compactor.close):
            await self._loop.run_in_executor(closer, end)
        closer.shutdown()
        self._disk.close()


@contextmanager
def _logged_if_unflushed() -> Iterator[None]:
    try:
        yield
    except StorageError as error:
        logger.error("cannot flush the data; the next start replays the Raft log: %s", error)


def log_silent_disk() -> None:
    """Log that a stop no longer waits for `DiskWork.close`."""
    logger.critical(
        "stopping without a final flush: the disk has not answered for %d s. All acknowledged"
        " writes are in the Raft log",
        limits.SHUT_DOWN_S,
    )
