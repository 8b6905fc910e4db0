"""The samples of the databases with a size limit that a node leads.

`Watch` puts them into the node's report, and the metrics show them too. A full database refuses
writes only on and off, so a refusal is reported for limits.REFUSAL_SHOWN_S after it was seen.
"""

from __future__ import annotations

from collections.abc import Iterator
from math import inf

from eraft import limits
from eraft.diagnosis.usage_records import SizedUsage
from eraft.metaserver.database_sizes import Policy
from eraft.node.monitoring.queues.queue_sampler import QueueSampler
from eraft.node.node import Node
from eraft.node.sizes.sized_database import SizedDatabase
from eraft.node.sizes.sparing_cache import SparingCache
from eraft.shardkv.urgency import Urgency


class _Refusals:
    """When a database last refused writes. At its limit, each pop ends a refusal for a moment."""

    def __init__(self, sized: SizedDatabase) -> None:
        self.any_s = -inf
        self.workers_s = -inf
        self._sized = sized
        self._refused_writes = sized.refused_writes

    def note(self, now_s: float) -> None:
        """Note whether the database refuses writes now, or has refused any since the last call."""
        sized = self._sized
        # `refused_urgency` is the highest urgency that is refused, or 0. A cache may also refuse
        # for lack of disk space, which `may_refuse` includes.
        is_closed = sized.may_refuse if sized.policy.evicts else sized.refused_urgency
        if is_closed or sized.refused_writes > self._refused_writes:
            self.any_s = now_s
        self._refused_writes = sized.refused_writes
        # EXCHANGE is the urgency of the writes with which workers finish their jobs.
        if sized.refused_urgency >= Urgency.EXCHANGE and sized.policy is not Policy.CACHE_DATABASES:
            self.workers_s = now_s


class SizeSampler:
    """Follows the refusals of the sized databases, and describes them for reports and metrics."""

    def __init__(self, node: Node, queues: QueueSampler) -> None:
        self._node = node
        self._queues = queues
        self._refusals: dict[tuple[SizedDatabase, int], _Refusals] = {}
        """By database and declared size, because the refusals at an earlier size are over."""

    def note_refusals(self) -> None:
        """Note which databases refuse writes now."""
        before, self._refusals = self._refusals, {}
        for sized in self._led():
            key = sized, sized.declared_bytes
            self._refusals[key] = before.get(key) or _Refusals(sized)
            self._refusals[key].note(self._node.turn.now_s)

    def sample(self) -> tuple[SizedUsage, ...]:
        """Return the present state of the databases."""
        self.note_refusals()
        lately_s = self._node.turn.now_s - limits.REFUSAL_SHOWN_S
        return tuple(
            SizedUsage(
                sized.database,
                sized.policy,
                sized.used_bytes,
                sized.declared_bytes,
                sized.allowed_bytes,
                self._has_queue(sized),
                refusals.any_s > lately_s,
                refusals.workers_s > lately_s,
                sized.refused_writes,
            )
            for (sized, _), refusals in self._refusals.items()
        )

    def _led(self) -> Iterator[SizedDatabase]:
        for shard in self._node.service.batches.led:
            served = shard.ownership.served
            yield from (it for it in shard.sizes.by_bucket.values() if served[it.bucket])

    def _has_queue(self, sized: SizedDatabase) -> bool:
        # A cache of `cache-databases` searches for queues itself, in order not to evict their keys.
        if isinstance(sized, SparingCache):
            return sized.queues.has_any
        return sized.database in self._queues.jobs.databases
