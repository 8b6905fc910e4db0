"""Flushes of the state store, which allow the log to be compacted.

RocksDB's own log is off, so applied rows are durable only after a flush. Until then the node needs
their entries in the write-ahead log, to apply them again after a crash. `Flushing` only decides
when to flush: the node asks `begin` in its turns, and the shell runs the flush in a thread. Other
parts of the node use `call_flushed` to wait until their rows are durable.

To *release* entries is to tell the log that it may drop them. The *retention* is the size of the
old log segments that are kept for followers. A residency is *large* if its shadow pages are too
many for one batch, and it is *spilling* while they are written a slice at a time.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from eraft import limits
from eraft.node.disk.journal import Journal
from eraft.node.disk.writing import Writing
from eraft.node.turn import LocalReplica, Turn
from eraft.types import GroupState

FLUSH_LOG_BYTES = 64 * limits.MIB
"""A flush is due once the log has grown by this much. That bounds what a restart has to apply."""
FLUSH_RESIDENT_BYTES = 128 * limits.MIB
"""Replaces FLUSH_LOG_BYTES during a large residency, because a flush writes the jobs that would
otherwise end in memory."""
FLUSH_INTERVAL_S = 600.0
"""A flush is due this long after the last one, if anything has been logged since."""
FLUSH_RETRY_S = 1.0
"""A flush for which the disk had no room is tried again after this time."""


class Flushing:
    """Has the store flushed whenever so much was logged that a restart would take long.

    This node no longer needs log entries that are applied and flushed. The order makes that safe:
    an applied index is noted when its rows are written to the store, the flush follows, and the
    entries are released only after the flush has finished.
    """

    def __init__(
        self,
        turn: Turn,
        journal: Journal,
        writing: Writing,
        replicas: Mapping[int, LocalReplica],
        quarantines: Mapping[int, GroupState],
        log_retention_bytes: int,
    ) -> None:
        self._turn = turn
        self._journal = journal
        self._writing = writing
        self._residencies = writing.residencies
        self._replicas = replicas
        self._quarantines = quarantines
        self.fit(log_retention_bytes)
        self._wanted = False
        """Whether a flush is due however little was logged: a caller waits, or one has failed."""
        self._running = False
        self._calls: list[Callable[[], None]] = []
        """The callbacks that wait for the next flush. The running one may lack their rows."""
        self._calls_running: list[Callable[[], None]] = []
        """The callbacks that wait for the running flush."""
        self._left: dict[int, LocalReplica] = {}
        """By group: the replicas whose rows still have to be written before the next flush."""
        self._released: list[tuple[int, int, int]] = []
        """For each group: its gid, its generation, and the last index whose rows the store has."""
        self._flushed_bytes = 0
        """The value of `Journal.logged_bytes` when the last flush began."""
        self._flushed_s = turn.now_s
        self._retry_s = 0.0
        """The earliest time for the next flush, after one has failed."""

    def fit(self, log_retention_bytes: int) -> None:
        """Make flushes frequent enough for the log to stay within this retention."""
        self._limit_bytes = min(FLUSH_LOG_BYTES, log_retention_bytes // 4)
        self._resident_limit_bytes = min(FLUSH_RESIDENT_BYTES, log_retention_bytes // 4)

    def call_flushed(self, call: Callable[[], None]) -> None:
        """Flush soon, and call back when the store's current rows are durable."""
        self._calls.append(call)
        self._wanted = True
        self._turn.wake()

    @property
    def due(self) -> bool:
        """Whether a flush has to begin in the next turn."""
        if self._running or self._turn.now_s < self._retry_s:
            return False
        if self._wanted:
            return True
        logged_bytes = self._journal.logged_bytes - self._flushed_bytes
        age_s = self._turn.now_s - self._flushed_s
        if logged_bytes < self._limit_bytes:
            return logged_bytes > 0 and age_s >= FLUSH_INTERVAL_S and not self._residencies.spilling
        is_put_off = self._residencies.large and logged_bytes < self._resident_limit_bytes
        return not (is_put_off or self._residencies.spilling)

    def begin(self) -> bool:
        """Begin a flush if one is due; return whether it is. `on_finished` has to follow."""
        # Unless a caller waits for the flush, the large residencies are spilled first. Otherwise
        # all their pages would have to be written at once.
        if not self.due or (not self._wanted and self._residencies.end_large()):
            return False
        if not self._write_rows():
            return False
        self._running = True
        self._wanted = False
        self._calls_running, self._calls = self._calls, []
        self._flushed_bytes = self._journal.logged_bytes
        self._flushed_s = self._turn.now_s
        self._released = [it for it in self._released if it[0] in self._replicas]
        # A quarantined replica keeps its log entries, so its index is 0. Naming it still lets the
        # log copy these entries out of old segments.
        self._released += [(gid, state.generation, 0) for gid, state in self._quarantines.items()]
        return True

    def _write_rows(self) -> bool:
        """Write the rows of all replicas to the store, in several turns if they are many.

        Return whether all are done. Rows that are applied afterwards wait for the next flush.
        """
        if not self._left:
            self._left = dict(self._replicas)
            self._released = []
        for replica in self._writing.write_some(self._left):
            rows = replica.rows
            # If some rows are still unwritten, release only what the store has. Under a steady load
            # of huge entries, no flush would ever find all rows written.
            index = rows.stored_index() if rows.pending else replica.applied
            self._released.append((replica.gid, rows.generation, index))
        if self._left:
            self._turn.wake()
        return not self._left

    def on_finished(self) -> None:
        """Called when the flush has finished: what was applied when it began is durable."""
        self._running = False
        if self._released:
            self._journal.log.release(self._released)
            self._released = []
        calls, self._calls_running = self._calls_running, []
        for call in calls:
            call()

    def on_stalled(self) -> None:
        """Called when the disk is too full for the flush: it is tried again later."""
        self._running = False
        self._wanted = True
        self._retry_s = self._turn.now_s + FLUSH_RETRY_S
        self._released = []
        self._calls = self._calls_running + self._calls
        self._calls_running = []
