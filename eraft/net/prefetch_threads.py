"""The threads that prefetch rows, so that the event loop does not wait for the disk.

`eraft.node.disk.prefetching` decides which rows they read, and `DiskWork` submits its batches. The
threads discard the rows: the reads only fill the caches of RocksDB and of the kernel.
"""

from __future__ import annotations

import asyncio
from queue import SimpleQueue
from threading import Thread

from eraft import limits
from eraft.net.shell import Shell
from eraft.node.prefetches import PrefetchBatch
from eraft.storage.replica_rows import RocksStore


class PrefetchThreads:
    """Reads batches of rows beside the event loop. The threads start with the first batch.

    The threads call only `RocksStore.prefetch`, which changes no Python object, on keys that the
    node does not change. `close` ends them before the store is closed.

    A `ThreadPoolExecutor` would hold the GIL several times as long for each batch.
    """

    def __init__(self, shell: Shell, store: RocksStore) -> None:
        self._shell = shell
        self._store = store
        self._loop = asyncio.get_running_loop()
        self._batches: SimpleQueue[PrefetchBatch | None] = SimpleQueue()
        """At most one for each thread; None ends a thread."""
        self._threads: list[Thread] = []

    def submit(self, batches: list[PrefetchBatch]) -> None:
        """Read each batch in a thread, and tell the node when that is done."""
        while len(self._threads) < limits.PREFETCH_THREADS:
            thread = Thread(target=self._run, name="eraft-prefetch", daemon=True)
            thread.start()
            self._threads.append(thread)
        for batch in batches:
            self._batches.put(batch)

    def _run(self) -> None:
        while (batch := self._batches.get()) is not None:
            self._store.prefetch(batch.keys)
            self._loop.call_soon_threadsafe(self._report, batch)

    def _report(self, batch: PrefetchBatch) -> None:
        shell = self._shell
        # This schedules a turn, in which the reads and entries that have waited go on.
        shell.expect_input()
        try:
            shell.node.prefetching.on_prefetched(batch)
        except Exception as error:
            shell.fail(error)

    def close(self) -> None:
        """End the threads, once they have read their batches."""
        for _ in self._threads:
            self._batches.put(None)
        for thread in self._threads:
            thread.join()
