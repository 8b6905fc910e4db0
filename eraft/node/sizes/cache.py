"""A database that evicts keys to keep its size.

The leader chooses the victims in *rounds*, and `Proposing` logs them as `_DISCARD`. Meanwhile the
writers may fill the cache up to a *ceiling*, a little above its size, and there they wait. The
cache is full, and refuses them, if nothing is left to evict or if they have waited for too long.

Two more rules keep a cache from costing a job in another database:

- The caches together are never larger than the room that the fullest disk still has for jobs.
- While the disks are short all the same, a cache takes no write that adds data.
"""

from __future__ import annotations

from collections.abc import Mapping
from math import inf
from typing import ClassVar, Final

from eraft import features, limits
from eraft._impl import resp
from eraft.metaserver.database_sizes import Policy, Size
from eraft.node.admission.full_disks import urgency_and_role
from eraft.node.replica.disk_space import Refusal, Role
from eraft.node.shards.shard_base import ShardBase
from eraft.node.sizes.sized_database import SizedDatabase
from eraft.node.sizes.victims import Candidate, Victims
from eraft.shardkv.urgency import Urgency
from eraft.storage import rows as layout

_SLACK: Final = 1 / 8
"""The share of its size by which the ceiling of a cache lies above that size."""


class Cache(SizedDatabase):
    """A database with the policy `allkeys` or `volatile`."""

    _RESERVES: ClassVar[Mapping[Urgency, float]] = {Urgency.EXCHANGE: 0.20}
    """A cache should have no queue. If it has one all the same, its workers can finish jobs."""
    _EXHAUSTED: ClassVar[str] = (
        "no key with a TTL is left to evict: set TTLs, delete keys, or raise `database-sizes`"
    )
    """The error for a cache that has nothing more to evict. With `allkeys` there always is."""
    _LAGGING: ClassVar[str] = "its evictions lag behind: write more slowly, or raise its size"

    def __init__(self, shard: ShardBase, database: int, declared: Size) -> None:
        super().__init__(shard, database, declared)
        self._victims = Victims(self._rows, self.bucket)
        self._disk_refusal: resp.ReplyError | None = None
        """The error while the disks are too full for caches."""
        self._ceiling_bytes = inf
        """If the cache is far above its size, the ceiling sinks with it."""
        self._unswept_bytes: int | None = None
        """The size of the victims whose pages may still count, as they await their sweep. None
        until this leader's first round."""
        self._lagging_s = 0.0
        """For how long the rounds have not got the cache below its ceiling."""
        self._round_s = -inf
        self._reason = ""
        """The end of the error, while the cache refuses writes."""

    # The policy

    def _may_evict(self, candidate: Candidate) -> bool:
        return self.policy is Policy.ALLKEYS or candidate.expiry_ms > 0

    def _has_candidates(self) -> bool:
        """Return whether a round can find a key that the policy may evict."""
        index = self._rows.key_index
        if index.cursor is not None:
            return True
        keys, expiring = index.sizes(self.bucket)
        return (keys if self.policy is Policy.ALLKEYS else expiring) > 0

    def _is_exhausted(self) -> bool:
        """Return whether only clients can make the cache smaller."""
        return not (self._has_candidates() or self._has_garbage)

    # Evictions

    def follow_disks(self, share_bytes: float, shortage: str) -> None:
        """Shrink to a share of the room on the disks. With a `shortage`, take no more data."""
        self.allowed_bytes = int(min(self.declared_bytes, share_bytes))
        refusal = Refusal(Urgency.PUSH, f"{shortage}: the room is for jobs, not caches")
        self._disk_refusal = refusal.reply if shortage and not self._is_being_filled() else None

    def evict(self) -> list[Candidate]:
        """Run a round, and return its victims."""
        self.measure()
        if not self._is_enforced():
            return []
        self._note_lag()
        excess_bytes = self._count_excess()
        if excess_bytes <= 0 or not self._may_log_evictions() or not self._has_candidates():
            return []
        victims = self._victims.take(excess_bytes, self._may_evict)
        paged_bytes = sum(it.size_bytes for it in victims if it.flags & layout.PAGED)
        self._unswept_bytes = (self._unswept_bytes or 0) + paged_bytes
        return victims

    def _may_log_evictions(self) -> bool:
        """A leader whose settings are outdated could evict from a database that is no cache now."""
        is_current = not self._shard.host.authenticator.behind
        return is_current and self._rows.protocol >= features.CACHES

    def _note_lag(self) -> None:
        """Count at most two ticks for a round: a node or a disk that stalls delays all alike."""
        now_s = self._shard.turn.now_s
        round_s = min(now_s - self._round_s, 2 * limits.TICK_S)
        self._round_s = now_s
        is_above = self.used_bytes > self._ceiling_bytes
        self._lagging_s = self._lagging_s + round_s if is_above else 0.0

    def _count_excess(self) -> int:
        """Return how much has to be evicted, apart from the pages that only await their sweep."""
        excess_bytes = self.used_bytes - self.allowed_bytes
        if not self._has_garbage:
            self._unswept_bytes = 0
            return excess_bytes
        if self._unswept_bytes is None:  # all of the excess may be the victims of an earlier leader
            self._unswept_bytes = max(excess_bytes, 0)
        return excess_bytes - max(self._unswept_bytes, self._slack_bytes)

    @property
    def _has_garbage(self) -> bool:
        return self._rows.has_pages and self._rows.size_of(self.ranges[-1]) > 0

    @property
    def _slack_bytes(self) -> int:
        return int(self.allowed_bytes * _SLACK)

    # Admission

    def _suspend(self) -> None:
        super()._suspend()
        self._forget_rounds()

    def _forget_rounds(self) -> None:
        """Let no writer wait for growth that this leader has not admitted."""
        self._ceiling_bytes = inf
        self._unswept_bytes = None
        self._lagging_s = 0.0

    def _judge(self) -> tuple[int, float]:
        if not self._shard.serving:
            self._forget_rounds()
            return 0, 0
        used_bytes = self.used_bytes
        if used_bytes > self.allowed_bytes and self._is_exhausted():
            if used_bytes <= self.declared_bytes:  # only the disks object, and they have their rule
                self._forget_rounds()
            self._reason = self._EXHAUSTED
            return super()._judge()
        # Above the usual ceiling, writers get half of what has been freed. So the cache shrinks.
        halfway_bytes = (self._ceiling_bytes + used_bytes) / 2
        lowered_bytes = min(self._ceiling_bytes, halfway_bytes, used_bytes + self._slack_bytes)
        self._ceiling_bytes = max(lowered_bytes, self.allowed_bytes + self._slack_bytes)
        room_bytes = self._ceiling_bytes - used_bytes
        if room_bytes >= 0:
            return 0, self._credit_for(room_bytes)
        if self._lagging_s < limits.EVICTION_WAIT_S:
            return 0, 0
        self._reason = self._LAGGING
        refused_urgency, credit_bytes = super()._judge()
        return max(refused_urgency, Urgency.TRANSACTION), credit_bytes

    @property
    def may_refuse(self) -> bool:
        return bool(self.refused_urgency or self._disk_refusal)

    def refusal_of(self, args: list[bytes]) -> resp.ReplyError | None:
        if self._disk_refusal and not self._passes_short_disks(args):
            return self._disk_refusal
        return super().refusal_of(args)

    def _passes_short_disks(self, args: list[bytes]) -> bool:
        _, role = urgency_and_role(args)
        return role is Role.WORKER

    def _reason_against(self, args: list[bytes]) -> str:
        urgency, _ = urgency_and_role(args)
        return self._reason if urgency <= self.refused_urgency else ""
