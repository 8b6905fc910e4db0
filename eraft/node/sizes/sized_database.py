"""A database with a size limit: its measure, the credit of its writers, and their refusal.

To *measure* the database exactly, the leader has to visit all rows that are not in the store yet.
That is too expensive for each batch of writes. Instead, each measure grants a *credit*, which is
the number of bytes that are admitted until the next measure. The credit only decides when to
measure. A refusal is always based on a measure.

A full database refuses writes by their urgency, as a full disk does. Producers are refused at the
size itself. More urgent writes may use a *reserve* above it, so that workers can finish their jobs.
The size at which an urgency is refused is its *mark*.

`SizedDatabases` makes these objects and calls them. `Cache` adds evictions.

The urgencies rise from PUSH (a producer's push) over COMMAND, TRANSACTION and EXCHANGE (a worker
that finishes a job) to DRAIN, which adds nothing and is never refused here.
"""

from __future__ import annotations

from collections.abc import Mapping
from math import inf
from typing import ClassVar, Final, Protocol

from eraft import databases, limits
from eraft._impl import resp
from eraft._impl import row_codec as codec
from eraft.metaserver.database_sizes import Size
from eraft.node.admission.full_disks import urgency_and_role, writes_in
from eraft.node.replica.disk_space import Role
from eraft.node.shards.shard_base import ShardBase
from eraft.shardkv.urgency import Urgency
from eraft.storage import rows as layout
from eraft.storage.range_size import RangeSize

_OOM: Final = "OOM command not allowed when used memory > 'maxmemory'."
"""The whole error in Redis. Clients may compare it, so eraft's advice comes behind it."""
_GROWING: Final = tuple(it for it in Urgency if it is not Urgency.DRAIN)
_REPLACING: Final = frozenset((b"SET", b"SETEX", b"PSETEX"))
_MIN_CREDIT_SHARE: Final = 1 / 64
_MIN_CREDIT_BYTES: Final = 256 * limits.KIB
"""A credit is at least the smaller of these two, or each write would need a measure."""
_PRESUMED_RESERVE: Final = 0.17
"""After a restart or a move, an excess up to this share of the size counts as reserve that was
granted before. The share lies above the mark of transactions, so that a runaway writer does not get
more room at each restart. It lies below the mark of workers, so that they always have some room.
"""
_NEAR_BYTES: Final = 64 * limits.MIB
_FAR_TICKS: Final = 20
"""A leader measures in each tick while a database is within `_NEAR_BYTES` of its size. Otherwise a
replica measures every `_FAR_TICKS` ticks.
"""


class Batch(Protocol):
    """Writes on their way through the log."""

    @property
    def closed(self) -> bool:
        """Whether they are answered, so that the rows have them."""


class SizedDatabase:
    """A database that evicts nothing, so that its size is a quota."""

    _RESERVES: ClassVar[Mapping[Urgency, float]] = {
        Urgency.COMMAND: 0.10,
        Urgency.TRANSACTION: 0.15,
        Urgency.EXCHANGE: 0.20,
    }
    """The urgencies that a full database still takes, each up to a share of its size."""

    def __init__(self, shard: ShardBase, database: int, declared: Size) -> None:
        self.database = database
        self.bucket = databases.BUCKET_OF[database]
        self.policy = declared.policy
        self.declared_bytes = declared.size_bytes
        self.allowed_bytes = declared.size_bytes
        """The size to which a cache evicts. It is below the declared one while disks are short."""
        self.used_bytes = 0
        """The size of its keys and values at the last measure."""
        self.refused_urgency = 0
        """The highest urgency of the writes that it refuses, 0 if it takes all."""
        self.refused_writes = 0
        """How many writes this replica has refused for the size."""
        rows = shard.rows
        kinds = layout.DATA, layout.PAGE, layout.GARBAGE
        spans = (layout.bucket_range(rows.generation, it, self.bucket, self.bucket) for it in kinds)
        # The size is that of three ranges of rows: keys, pages of collections, and garbage.
        self.ranges = [RangeSize(rows.store, it) for it in spans]
        self._shard = shard
        self._rows = rows
        self._full_bytes = inf
        """The size at which the reserve begins. That is the declared size, unless the database was
        already larger when it got that size. Then the reserve lies above its backlog, because
        workers could otherwise never drain it.
        """
        self._deserves_reserve = False
        """Whether a new size, a restore or an import has come since the reserve was placed."""
        self._credit_bytes = 0.0
        self._in_flight: dict[Batch, int] = {}
        """The sizes of the admitted batches that the last measure has not seen."""
        self._measured_index = -1
        """The applied index for which `used_bytes` is exact."""
        self._measured_overlay_bytes = 0
        """The size of the overlay at the last measure."""
        self._unmeasured_ticks = 0
        self._spare_rows = 0
        """The budget of this tick, in rows, for extra measures that may end a refusal sooner."""

    # Measures

    def resize(self, size_bytes: int) -> None:
        """Called when an operator has set the size or the policy. That grants a new reserve."""
        self.declared_bytes = self.allowed_bytes = size_bytes
        self._full_bytes = inf
        self._deserves_reserve = True
        self.measure()

    def tick(self) -> None:
        """Measure if that is due. Followers do so too, so that they know where the reserve is."""
        self._spare_rows = limits.WRITE_BEHIND_ROWS
        self._unmeasured_ticks += 1
        is_near = self.used_bytes + _NEAR_BYTES > self.allowed_bytes
        if (is_near and self._shard.serving) or self._unmeasured_ticks >= _FAR_TICKS:
            self.measure()

    def measure(self) -> None:
        """Find the exact size, decide which writes are refused, and renew the credit."""
        self._unmeasured_ticks = 0
        if not self._shard.ownership.served[self.bucket]:
            # Another group has this database.
            self._suspend()
            self._deserves_reserve = False
            self._credit_bytes = 0
            return
        self._count_used()
        self._measured_overlay_bytes = self._overlay_bytes
        self._in_flight = {it: size for it, size in self._in_flight.items() if not it.closed}
        if self._is_enforced():
            self._place_reserve()
            self.refused_urgency, credit_bytes = self._judge()
        else:
            self._suspend()
            self._deserves_reserve = self._deserves_reserve or self._is_being_filled()
            credit_bytes = _NEAR_BYTES
        # A replica that becomes the leader has to measure before it admits anything.
        is_leader = self._shard.serving
        self._credit_bytes = credit_bytes - sum(self._in_flight.values()) if is_leader else 0

    def _place_reserve(self) -> None:
        """Set `_full_bytes`. It sinks as the database shrinks, down to the declared size."""
        # `inf` means that the reserve has no place yet. After a restart or a move, a small excess
        # is presumed to be reserve that is already used, so the reserve begins at the declared
        # size. In all other cases, the last line lets it begin at the present size.
        is_within = self.used_bytes <= (1 + _PRESUMED_RESERVE) * self.declared_bytes
        if self._full_bytes == inf and is_within and not self._deserves_reserve:
            self._full_bytes = self.declared_bytes
        self._deserves_reserve = False
        self._full_bytes = max(min(self._full_bytes, self.used_bytes), self.declared_bytes)

    def _count_used(self) -> None:
        """Update `used_bytes`, unless no entry was applied since the last exact count."""
        # No count is exact while the ranges are being scanned, or an entry is partly applied.
        index = self._shard.applied if self._is_loaded and not self._rows.partial else -1
        if index < 0 or index != self._measured_index:
            self.used_bytes = sum(map(self._rows.size_of, self.ranges))
        self._measured_index = index

    @property
    def _overlay_bytes(self) -> int:
        return self._rows.size_hint + self._rows.shadows.size_bytes

    @property
    def _is_loaded(self) -> bool:
        """Whether the scans of the stored rows have ended."""
        return all(it.is_loaded for it in self.ranges)

    def _is_enforced(self) -> bool:
        """Return whether the size holds now."""
        return self._is_loaded and self._shard.serves(self.bucket) and not self._is_being_filled()

    def _is_being_filled(self) -> bool:
        """Return whether a restore or a live import is under way, which has to bring all keys."""
        shard = self._shard
        # `only` is set during the restore of a whole backup. `is_replayed` covers one database.
        return bool(shard.host.authenticator.only) or shard.state_machine.is_replayed(self.bucket)

    def _suspend(self) -> None:
        """Refuse nothing, and forget the past: the database may have any size afterwards."""
        self.refused_urgency = 0
        self._full_bytes = inf

    def _judge(self) -> tuple[int, float]:
        """Return `refused_urgency` and the credit, by the last measure."""
        refused = 0
        for urgency in _GROWING:
            room_bytes = self._mark_bytes(urgency) - self.used_bytes
            if room_bytes >= 0:
                return refused, self._credit_for(room_bytes)
            refused = urgency
        return refused, self._credit_for(0)

    def _mark_bytes(self, urgency: Urgency) -> float:
        """Return the size above which writes of an urgency are refused."""
        if urgency not in self._RESERVES:
            return self.declared_bytes
        return self._full_bytes + self._RESERVES[urgency] * self.declared_bytes

    def _credit_for(self, room_bytes: float) -> float:
        """Return half of the room, because a sorted set stores each member twice."""
        return max(room_bytes / 2, self._min_credit_bytes)

    @property
    def _min_credit_bytes(self) -> float:
        return min(self.declared_bytes * _MIN_CREDIT_SHARE, _MIN_CREDIT_BYTES)

    # Admission

    def grant_credit(self) -> int:
        """Return the bytes that the next batch may add, 0 if it has to wait for other entries."""
        # A script or a COPY adds more than its own bytes. The overlay, which has the rows that are
        # not written to RocksDB yet, shows that. It shrinks when they are written, hence the `abs`.
        growth_bytes = abs(self._overlay_bytes - self._measured_overlay_bytes)
        if growth_bytes >= self._credit_bytes:
            self.measure()
        elif self.refused_urgency and self._spare_rows > 0:  # a client may just have made room
            self._spare_rows -= self._rows.pending
            self.measure()
        if self._credit_bytes <= 0:
            return 0
        credit_bytes = max(self._credit_bytes, self._min_credit_bytes)
        # The result is at least 1, because 0 would make the batch wait.
        return int(min(credit_bytes, limits.EXPENSIVE_WRITE_BYTES)) or 1

    def book(self, batch: Batch, size_bytes: int) -> None:
        """Take an admitted batch from the credit."""
        self._in_flight[batch] = self._in_flight.get(batch, 0) + size_bytes
        self._credit_bytes -= size_bytes

    @property
    def may_refuse(self) -> bool:
        """Whether `refusal_of` has to see each write.

        That is so if the database refuses some urgencies, or if a very large write has overdrawn
        the credit.
        """
        return bool(self.refused_urgency) or self._credit_bytes < -self._min_credit_bytes

    def refusal_of(self, args: list[bytes]) -> resp.ReplyError | None:
        """Return the error if the database is too full for a write that adds data."""
        why = self._reason_against(args)
        if not why:
            return None
        self.refused_writes += 1
        size = f"{self.declared_bytes / limits.MIB:,.0f} MiB"
        text = f"{_OOM} Database {self.database} has a size of {size}, and {why}."
        return resp.ReplyError(text.encode())

    def _reason_against(self, args: list[bytes]) -> str:
        """Return the end of the error for a write, "" if it is taken."""
        urgency, role = urgency_and_role(args)
        if urgency <= self.refused_urgency:
            return "is full: let workers catch up, delete keys, or raise `database-sizes`"
        is_of_worker = role is Role.WORKER or urgency >= Urgency.EXCHANGE
        if not (is_of_worker or self._fits(args, urgency)):
            return "lacks the room for this write: delete keys, or raise `database-sizes`"
        return ""

    def _fits(self, args: list[bytes], urgency: Urgency) -> bool:
        """Return False for a large write that would take the reserve of more urgent ones."""
        size_bytes = sum(map(len, args))
        if size_bytes <= self._min_credit_bytes or not self._is_enforced():
            return True
        self._count_used()
        # A SET frees the old value of its key, so only the difference counts.
        replaced = {it[1] for _, it in writes_in(args) if it[0] in _REPLACING}
        growth_bytes = size_bytes - sum(map(self._row_bytes, replaced))
        return self.used_bytes + growth_bytes <= self._mark_bytes(urgency) + self._min_credit_bytes

    def _row_bytes(self, key: bytes) -> int:
        head = self._rows.head(codec.data_key(self._rows.data_prefix, key))
        if head is None:
            return 0
        _, size_bytes = head
        return size_bytes
