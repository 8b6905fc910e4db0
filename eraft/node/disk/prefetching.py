"""Prefetching of rows by threads, so that the event loop does not wait for the disk.

The threads only bring the blocks of rows into the caches of RocksDB and of the kernel. The event
loop then reads the rows as it always does, so a prefetch cannot make a row stale.

Prefetching is on only while `ReadTimes` finds reads slow. The shards then queue the keys of
clients' reads and of committed entries here. The node takes batches of them in its turn, and
`eraft.net.prefetch_threads` reads those. A *probe* is an occasional read on the event loop itself,
which shows whether reads still wait for the disk.
"""

from __future__ import annotations

from collections import deque

from eraft import limits
from eraft.node.prefetches import Prefetch, PrefetchBatch
from eraft.node.turn import Turn
from eraft.storage.replica_rows import StateStore

PREFETCH_PROBE_TICKS = 10
"""A probe is due after this many ticks."""
PREFETCH_TICKS = 100
"""Prefetching ends once no probe has waited for the disk for this many ticks."""
DISK_WAIT_WORK_BYTES = 2 * limits.MIB
"""The work that is charged to the turn's budgets for each read at which the event loop has
waited."""
PREFETCH_BATCH_ROWS = 16
"""A batch has at most this many rows. One thread reads them in one call."""
PREFETCH_READS = 64 * 1024
"""At most this many reads are queued, about one for each client and group. A further one pushes out
the oldest, whose request then times out."""


class Prefetching:
    """Decides which rows the threads read next, and when reads are no longer slow.

    Reads and entries share the threads equally. Reads take turns row by row, so that a small one
    does not wait for a large one. Entries are served in order, as they are applied in order.
    """

    def __init__(self, turn: Turn, store: StateStore) -> None:
        self._turn = turn
        self._store = store
        self._times = store.read_times
        self._times.on_wait = self._on_wait
        self._reads: deque[Prefetch] = deque(maxlen=PREFETCH_READS)
        self._entries: deque[Prefetch] = deque()
        """This queue needs no limit: each replica asks for about limits.LOOKAHEAD_ROWS at most."""
        self._idle_threads = limits.PREFETCH_THREADS
        self._fast_ticks = 0
        """The number of ticks since a probe last waited for the disk."""
        self._probe_due = False

    def for_read(self, prefetch: Prefetch) -> None:
        """Queue the rows of a client's read."""
        self._enqueue(self._reads, prefetch)

    def for_entry(self, prefetch: Prefetch) -> None:
        """Queue the rows of a committed entry."""
        self._enqueue(self._entries, prefetch)

    def _enqueue(self, queue: deque[Prefetch], prefetch: Prefetch) -> None:
        """Queue a prefetch, and drop the oldest ones if they are no longer wanted.

        If all threads hang, nothing else would remove them.
        """
        while queue and not queue[0].is_wanted():
            queue.popleft()
        queue.append(prefetch)
        self._turn.wake()

    def tick(self) -> None:
        """End the prefetching if no probe has waited for the disk for a while."""
        if self._times.slow:
            self._fast_ticks += 1
            if self._fast_ticks % PREFETCH_PROBE_TICKS == 0:
                self._probe_due = True
            if self._fast_ticks >= PREFETCH_TICKS:
                self._fast_ticks = 0
                self._probe_due = False
                self._times.reset()

    def take_batches(self) -> list[PrefetchBatch]:
        """Return a batch for each idle thread that has work; `on_prefetched` has to follow."""
        if not self._reads and not self._entries:
            return []
        batches = [PrefetchBatch() for _ in range(self._idle_threads)]
        growing = deque(batches)
        entries_first = False
        while growing and (self._reads or self._entries):
            entries_first = not entries_first
            is_entry = bool(self._entries) and (entries_first or not self._reads)
            batch = growing.popleft()
            self._add_row(batch, self._entries if is_entry else self._reads)
            if not batch.full:
                growing.append(batch)
        batches = [batch for batch in batches if batch.keys]
        self._idle_threads -= len(batches)
        return batches

    def _add_row(self, batch: PrefetchBatch, queue: deque[Prefetch]) -> None:
        """Move the next row of a queue into a batch."""
        prefetch = queue[0]
        if not prefetch.is_wanted():
            queue.popleft()
            return
        key = prefetch.keys.popleft()
        if not prefetch.keys:
            queue.popleft()
        elif queue is self._reads:
            # The read goes to the end of its queue, so that the next row is another read's.
            queue.rotate(-1)
        is_large = key in prefetch.rows.large
        if self._probe_due and not is_large:
            self._probe(key)
        batch.keys.append(key)
        batch.prefetches.append(prefetch)
        # A thread holds all rows of its batch in memory.
        batch.full = is_large or len(batch.keys) >= PREFETCH_BATCH_ROWS

    def _probe(self, key: bytes) -> None:
        """Read a row on the event loop, to learn whether the disk is still needed.

        A thread cannot tell: it also waits for the GIL. Nor can the other reads of the event loop:
        most of their rows were prefetched.
        """
        self._probe_due = False
        # The read sets this flag again if it has to wait for the disk.
        self._times.waited = False
        self._store.get(key)
        if self._times.waited:
            self._fast_ticks = 0

    def _on_wait(self) -> None:
        """Called when the event loop has waited for the disk: in a probe, or without a prefetch.

        The wait counts as work, so that a turn has only a few of them.
        """
        self._turn.answer_budget.left_bytes -= DISK_WAIT_WORK_BYTES
        self._turn.read_budget.left_bytes -= DISK_WAIT_WORK_BYTES

    def on_prefetched(self, batch: PrefetchBatch) -> None:
        """Called when a thread has read a batch, or failed to."""
        self._idle_threads += 1
        for prefetch in batch.prefetches:
            prefetch.left -= 1
            if not prefetch.left and prefetch.is_wanted():
                prefetch.on_done()
        if self._reads or self._entries:
            self._turn.wake()
