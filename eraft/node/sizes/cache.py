"""A database that evicts keys to keep its size.

The leader chooses the keys to evict, the *victims*, in *rounds*, and `Proposing` logs them as
`_DISCARD`. Meanwhile, writers may fill the cache up to a *ceiling* a little above its size, and
there they wait. The cache refuses them if nothing is left to evict, or if they have waited for too
long. `SizedDatabases` runs the rounds, and `sized_database.py` explains measures and credit.

Two more rules keep a cache from costing a job in another database:

- The caches together are never larger than the room that the fullest disk still has for jobs.
- While the disks are short all the same, a cache takes no write that adds data.

A large collection has its elements in pages. After its eviction these are garbage, and count as
used until the leader has swept them.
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
    """A cache should hold no queue. If it does, this reserve lets the workers finish their jobs."""
    _EXHAUSTED: ClassVar[str] = (
        "no key with a TTL is left to evict: set TTLs, delete keys, or raise `database-sizes`"
    )
    """The error for a cache with nothing left to evict, which cannot happen with `allkeys`."""
    _LAGGING: ClassVar[str] = "its evictions lag behind: write more slowly, or raise its size"

    def __init__(self, shard: ShardBase, database: int, declared: Size) -> None:
        super().__init__(shard, database, declared)
        self._victims = Victims(self._rows, self.bucket)
        self._disk_refusal: resp.ReplyError | None = None
        """The error while the disks are too full for caches."""
        self._ceiling_bytes = inf
        """The size at which writers wait. If the cache is far too large, this sinks with it."""
        self._unswept_bytes: int | None = None
        """The size of evicted collections whose pages may still count as used, because they are not
        swept yet. None until this leader's first round.
        """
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
        # The key index does not cover all keys yet, so its counts prove nothing.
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
        """Return whether the protocol has evictions, and this node's settings are current.

        With outdated settings, a leader could evict from a database that is no longer a cache.
        """
        is_current = not self._shard.host.authenticator.behind
        return is_current and self._rows.protocol >= features.CACHES

    def _note_lag(self) -> None:
        """Add up the time for which the cache has stayed above its ceiling.

        A round counts as two ticks at most: if the node or its disk stalls, the evictions are not
        to blame.
        """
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
        # An earlier leader may already have evicted all of the excess.
        if self._unswept_bytes is None:
            self._unswept_bytes = max(excess_bytes, 0)
        # The sweep will free the garbage, so that much needs no further victims.
        return excess_bytes - max(self._unswept_bytes, self._slack_bytes)

    @property
    def _has_garbage(self) -> bool:
        # The last of the measured ranges is that of the garbage.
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
        """Move the ceiling; return the highest refused urgency (0 for none), and the credit.

        With (0, 0), nothing is refused, but writers wait. The base class decides only if the cache
        cannot evict, or has lagged for too long. It then treats the size as a quota.
        """
        if not self._shard.serving:
            self._forget_rounds()
            return 0, 0
        used_bytes = self.used_bytes
        if used_bytes > self.allowed_bytes and self._is_exhausted():
            # The cache exceeds only its share of the disks. `_disk_refusal` handles short disks.
            if used_bytes <= self.declared_bytes:
                self._forget_rounds()
            self._reason = self._EXHAUSTED
            return super()._judge()
        # While the cache is above the usual ceiling, writers get only half of the space that
        # evictions have freed. So the cache shrinks.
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
        """Return whether a write is taken although the disks are short, as a worker's is."""
        _, role = urgency_and_role(args)
        return role is Role.WORKER

    def _reason_against(self, args: list[bytes]) -> str:
        urgency, _ = urgency_and_role(args)
        return self._reason if urgency <= self.refused_urgency else ""
