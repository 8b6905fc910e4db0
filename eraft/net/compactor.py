"""The thread for the compactions that RocksDB would not do by itself, and their pace.

`eraft.storage.garbage` plans a *pass* over the rows with many deletions, and divides it into
*pieces*. `Compactor` decides when the next piece may begin, and runs it in a thread. After each
piece it rests, so that clients get the disk too. It skips the rest to begin a pass that an operator
has requested, and while applying is paused for a compaction. `DiskWork` calls `begin_if_due` about
once a second.
"""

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

COMPACT_INTERVAL_S = 20.0
"""While the disk has room, a new pass begins at the earliest this long after the last piece."""
GARBAGE_CHECK_S = 5.0
"""The garbage is usually estimated at most once in this time."""
URGENT_PASS_SHARE = 0.1
"""On a full disk, passes that may free nothing take at most about this share of the time."""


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
        """The earliest time for the next piece, after one has failed for lack of disk space."""
        self._rested_s = 0.0
        """The end of the rest after the last piece. A rest lasts as long as its piece took."""
        self._usual_s = 0.0
        """When the next pass may begin, while the disk has room."""
        self._plan_s = 0.0
        """When the garbage is next estimated."""
        self._urgent_s = 0.0
        """When a full disk may next be compacted just because any row has changed."""

    def begin_if_due(self) -> None:
        """Begin the next piece if there is one, it is due, and the disk has room for it."""
        node = self._shell.node
        store = self._store
        now_s = self._loop.time()
        space = node.disk_space
        # `throttled` means that applying is paused until a compaction has freed disk space.
        is_awaited = store.garbage.requested or node.turn.throttled
        # The disk is short if the node refuses some writes for lack of space.
        is_short = space.shortage is not None
        is_wanted = is_short or store.garbage.pieces or now_s >= self._usual_s
        is_due = is_awaited or (is_wanted and now_s >= self._rested_s)
        if self.is_running or now_s < self._retry_s or not is_due:
            return
        # An open scan keeps the old files on the disk, so a compaction would only add new ones.
        if not self._budget.may_compact(space.room_bytes, store.pinned_bytes):
            return
        # An urgent plan assumes the worst: any changed row may have left much garbage.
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
        error = future.exception()
        now_s = self._loop.time()
        self.is_running = False
        self._rested_s = now_s + (now_s - began_s)
        self._usual_s = now_s + COMPACT_INTERVAL_S
        # The longer the pieces of a pass take, the later the next urgent pass may begin.
        self._urgent_s += (now_s - began_s) / URGENT_PASS_SHARE
        if isinstance(error, StoreStalled):
            logger.warning("%s", error)
            self._retry_s = self._usual_s
        elif error is not None:
            self._shell.fail(error)
