"""The thread and the pace of the compactions that RocksDB would not do by itself."""

from __future__ import annotations

import asyncio
import logging
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from eraft.errors import StoreStalled
from eraft.net.shell import Shell
from eraft.node.disk.disk_budget import DiskBudget
from eraft.storage.rocks import RocksStore

logger = logging.getLogger("eraft")

COMPACT_INTERVAL_S = 20.0  # min time between two compactions that free deleted ranges
GARBAGE_CHECK_S = 5.0  # between two estimates of the deleted rows
URGENT_PASS_SHARE = 0.1  # of the time, for compactions of a full disk that may free nothing


class Compactor:
    """Compacts one piece at a time: see `eraft.storage.garbage`."""

    def __init__(self, shell: Shell, store: RocksStore, budget: DiskBudget) -> None:
        self.is_running = False
        self._shell = shell
        self._store = store
        self._budget = budget
        self._loop = asyncio.get_running_loop()
        self._thread = ThreadPoolExecutor(1, "eraft-compact")
        self._retry_s = 0.0
        """When the next piece may begin, after one for which the disk had no room."""
        self._rested_s = 0.0
        """When clients have had the disk and the CPU for as long as the last piece took."""
        self._usual_s = 0.0
        """When the next pass may begin, while the disk has room."""
        self._plan_s = 0.0
        """When the garbage is next estimated."""
        self._urgent_s = 0.0
        """When a full disk may next be compacted just because any row has changed."""

    def begin_if_due(self) -> None:
        """Begin the next piece, if there is one and the time and the room for it."""
        node, store, now_s = self._shell.node, self._store, self._loop.time()
        space, is_awaited = node.disk_space, store.garbage.requested or node.turn.throttled
        is_short = space.shortage is not None
        is_wanted = is_short or store.garbage.pieces or now_s >= self._usual_s
        is_due = is_awaited or (is_wanted and now_s >= self._rested_s)
        if self.is_running or now_s < self._retry_s or not is_due:
            return
        if not self._budget.may_compact(space.room_bytes, store.pinned_bytes):
            return
        is_urgent = node.turn.throttled or (is_short and now_s >= self._urgent_s)
        if is_awaited or is_urgent or now_s >= self._plan_s:
            self._plan_s = now_s + GARBAGE_CHECK_S
            if store.plan_compaction(self._budget.copy_bytes(space.free_bytes), is_urgent):
                self._urgent_s = now_s
        if store.wants_compaction:
            self.is_running = True
            future = self._loop.run_in_executor(self._thread, store.compact)
            future.add_done_callback(partial(self._on_finished, now_s))

    def close(self) -> None:
        """Wait for the piece that runs."""
        self._thread.shutdown()

    def _on_finished(self, began_s: float, future: asyncio.Future[None]) -> None:
        error, now_s = future.exception(), self._loop.time()
        self.is_running = False
        self._rested_s = now_s + (now_s - began_s)
        self._usual_s = now_s + COMPACT_INTERVAL_S
        self._urgent_s += (now_s - began_s) / URGENT_PASS_SHARE
        if isinstance(error, StoreStalled):
            logger.warning("%s", error)
            self._retry_s = self._usual_s
        elif error is not None:
            self._shell.fail(error)
