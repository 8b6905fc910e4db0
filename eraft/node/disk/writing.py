"""Write-behind of applied rows to the state store: in batches, and while no client waits.

Applying an entry changes only the replica's overlay in memory. `Writing` decides when each overlay
goes to RocksDB. `tick` writes those that are large or old enough. The shell calls `write_meanwhile`
while it waits for a sync of the log anyway. `Flushing` has all overlays written before a flush. The
overlay of a busy queue is left out: see `residency.py`.

The store *stalls* while RocksDB refuses writes. A *staged* write stores a huge overlay in many
batches, and no entry of its replica is applied meanwhile.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Generator, Mapping

from eraft import limits
from eraft.errors import StoreStalled
from eraft.node.disk.residency import Residencies
from eraft.node.turn import Job, LocalReplica, Turn
from eraft.storage.replica_rows import ReplicaRows

logger = logging.getLogger("eraft.node")


class Writing:
    """Writes the overlays of a node's replicas; after a write stall it waits for the next tick.

    rocksdict holds the GIL while it writes, so a thread would stop the event loop just as long.
    Instead, batches are small. They grow only under load, where it matters that a row costs less in
    a larger batch.

    Replicas take turns: all at once would block the event loop for long, and make the store stall.
    If the store stalls for long, the overlays fill until replicas apply nothing more.

    If one entry has made an overlay huge, a background job writes it, one slice in each turn: see
    `eraft.storage.staging`. For all callers, this looks as if the store had stalled for that
    replica.
    """

    def __init__(
        self,
        turn: Turn,
        replicas: Mapping[int, LocalReplica],
        residencies: Residencies,
        before_write: Callable[[ReplicaRows], None],
        on_staged_end: Callable[[], None],
    ) -> None:
        self.stall = ""
        """Why the store has refused all rows for limits.STORE_STALL_S; otherwise ""."""
        self._refused_s: float | None = None
        """When the store began to refuse rows, None if it has taken the last ones."""
        self._turn = turn
        self._replicas = replicas
        self.residencies = residencies
        self._before_write = before_write
        self._on_staged_end = on_staged_end
        self._stalled = False
        """Whether the store has refused a write since the last tick. Writes pause meanwhile."""
        self._has_job = False
        """Whether the background job for staged writes is running."""
        self._ticks = 0
        self._due: dict[int, LocalReplica] = {}
        """By group: the replicas whose rows are to be written as soon as a tick has time."""

    def tick(self) -> None:
        """Write the rows that fill a batch, have waited long enough, or were refused."""
        self._ticks += 1
        self.residencies.tick()
        for gid, replica in self._replicas.items():
            if self.residencies.has(replica.rows):
                self._due.pop(gid, None)
                self._bound_residency(replica.rows)
                continue
            # Adding the gid spreads the periodic writes of the groups over different ticks.
            waited = (gid + self._ticks) % limits.WRITE_BEHIND_TICKS == 0
            if self._stalled or waited or _fills_batch(replica.rows) or replica.rows.needs_steps:
                self._due[gid] = replica
        # If no write was refused since the last tick, the stall is over. A successful write might
        # never come to end it, because the refused rows may be gone with their replica.
        if not self._stalled:
            self._end_stall()
        self._stalled = False
        self.write_some(self._due)
        for rows in self.residencies.spilling:
            self._spill(rows, limits.SPILLS_PER_TICK * limits.SPILL_BYTES)

    def _bound_residency(self, rows: ReplicaRows) -> None:
        """End a residency once the rows that cannot be spilled fill a batch."""
        if rows.exceeds(limits.WRITE_MEANWHILE_ROWS, limits.WRITE_MEANWHILE_BYTES):
            self.residencies.end(rows)

    def _spill(self, rows: ReplicaRows, max_bytes: int) -> None:
        """Write a slice of the shadow pages, or the last one with all other rows."""
        if rows.shadows.size_bytes <= max_bytes:
            self.write(rows)
            if not self.residencies.has(rows):
                self._turn.wake()  # a flush may have waited for it
        elif not self._stalled:
            try:
                rows.spill(max_bytes)
            except StoreStalled as error:
                self._on_refused(error)
            else:
                self._end_stall()

    def write_some(self, due: dict[int, LocalReplica]) -> list[LocalReplica]:
        """Write the rows of the first of these replicas, as many as a turn has time for.

        Return the replicas for which a write was attempted; they are removed from `due`. Some of
        their rows may still be unwritten: after a stall, in a staged write, or if an entry is
        partly applied.
        """
        done: list[LocalReplica] = []
        count = 0
        while due and count < limits.WRITE_TICK_ROWS:
            replica = due.pop(next(iter(due)))
            if self._replicas.get(replica.gid) is not replica:
                continue  # its rows are deleted, or have to stay as they are
            count += replica.rows.pending
            self.write(replica.rows)
            done.append(replica)
        return done

    def write(self, rows: ReplicaRows) -> None:
        """Write the rows of one replica, unless the store stalls or an entry is partly applied."""
        if self._stalled or rows.partial:
            return
        has_rows = rows.pending
        # All rows are written together now, so none of them stays a shadow page.
        rows.release_shadows()
        # This is `Throttle.before_write`, which counts the large values that go to the disk. It
        # must not count them twice, so it is skipped in the later steps of a staged write, and for
        # all replicas while the store refuses writes.
        if rows.staging is None and self._refused_s is None:
            self._before_write(rows)
        try:
            if rows.needs_steps:
                self._write_step(rows)
            else:
                rows.write()
        except StoreStalled as error:
            self._on_refused(error)
        else:
            if has_rows:
                self._end_stall()
            self.residencies.on_written(rows)

    def _on_refused(self, error: StoreStalled) -> None:
        self._stalled = True
        now_s = self._turn.now_s
        if self._refused_s is None:
            self._refused_s = now_s
        elif not self.stall and now_s - self._refused_s >= limits.STORE_STALL_S:
            self.stall = f"the store is stalled, so no entries are applied: {error}"
            logger.error("%s", self.stall)

    def _end_stall(self) -> None:
        if self.stall:
            logger.warning("the store accepts writes again")
        self.stall = ""
        self._refused_s = None

    def _write_step(self, rows: ReplicaRows) -> None:
        """Advance a staged write, and see to it that the next turn goes on."""
        rows.write_step()
        # The requests of a replica that waits for a staged write must not time out. If this write
        # has ended, its replica goes on, and snapshots and moves may read the store again.
        for replica in self._replicas.values():
            if replica.rows.staging is not None:
                replica.extend_deadlines()
            elif replica.rows is rows:
                self._turn.touch(replica)
                self._on_staged_end()
        if not self._has_job:
            self._has_job = True
            self._turn.start(Job(self._finish_staged(), lambda _: None))

    def _finish_staged(self) -> Generator[None, None, None]:
        """Advance a staged write in each turn, until none is left or the store stalls.

        The rows of a replica that has been removed stay as they are.
        """
        while not self._stalled:
            staged = [it.rows for it in self._replicas.values() if it.rows.staging is not None]
            if not staged:
                break
            self.write(staged[0])
            yield
        self._has_job = False

    def write_meanwhile(self) -> None:
        """Write large overlays while this turn's record is being synced.

        An overlay in which many changes replace unwritten rows waits longer, so that the store
        never gets the replaced versions.
        """
        rows_limit = limits.WRITE_MEANWHILE_ROWS
        bytes_limit = limits.WRITE_MEANWHILE_BYTES
        for replica in self._replicas.values():
            rows = replica.rows
            # This avoids a call of `Residencies.has`, which is not compiled.
            if rows in self.residencies.by_rows:
                self._bound_residency(rows)
                # A residency without room has ended, so its pages are to be spilled.
                if not rows.shadows.room_bytes:
                    self._spill(rows, limits.SPILL_BYTES)
                continue
            # The overlay has enough rows, and only few changes have replaced unwritten ones.
            many = len(rows.rows) >= rows_limit > rows.replaced
            if (many or rows.size_hint >= bytes_limit) and rows.staging is None:
                self.write(rows)

    def write_all(self) -> None:
        """Write all applied rows, even after a stall. A staged write advances by one step."""
        self._stalled = False
        for replica in self._replicas.values():
            self.write(replica.rows)


def _fills_batch(rows: ReplicaRows) -> bool:
    """Return whether an overlay has enough rows for a batch, and would gain little by waiting.

    If clients write so few distinct keys that the overlay can hold them all, waiting spares the
    store most rows. The number of keys is estimated as in the birthday problem: of n changes to k
    keys, n * n / 2k replace an earlier one.
    """
    count = len(rows.rows)
    return count >= limits.WRITE_TICK_ROWS and (
        count * count > 2 * rows.replaced * limits.WRITE_BEHIND_ROWS
    )
