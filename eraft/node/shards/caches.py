"""The cache databases of a replica: their sizes, their eviction, and the admission of their writes.

Each replica measures its caches, so that a new leader can evict at once. Only the leader chooses
victims, and `Proposing` logs them as `_DISCARD`. Three rules keep a cache from costing a job:

- The caches together are never larger than the room that the fullest disk still has for jobs.
- While the disks are short all the same, a cache takes no write that adds data.
- A key that may belong to a job queue is neither evicted nor refused.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from functools import partial
from typing import Final

from eraft import databases, features
from eraft._impl import hashing, resp
from eraft.jobs.declaration import QueueId
from eraft.metaserver import cache_databases
from eraft.node.admission.full_disks import growing_keys, urgency_and_role
from eraft.node.replica.disk_space import Refusal, Role
from eraft.node.shards.cache_queues import CacheQueues
from eraft.node.shards.shard_base import KEYS_LOADED_WORK_BYTES, ShardBase
from eraft.node.shards.victims import Candidate, Victims
from eraft.node.turn import Job
from eraft.shardkv.eviction import DISCARD
from eraft.shardkv.types.value_types import QUEUE_TYPES, is_string, type_of
from eraft.shardkv.urgency import Urgency
from eraft.storage import rows as layout
from eraft.storage.range_size import RangeSize

_SLACK: Final = 1 / 8
"""The share by which a cache may exceed its size before its writes wait for evictions."""


class Cache:
    """One database that is declared as a cache."""

    def __init__(self, shard: ShardBase, database: int, size_bytes: int) -> None:
        rows = shard.rows
        self.database = database
        self.declared_bytes = self.allowed_bytes = size_bytes
        """The size by the setting, and as far as the disks allow it."""
        self.queues = CacheQueues(shard, database)
        self.credit_bytes = 1
        """The bytes of commands that are admitted before the next round of evictions."""
        self._ceiling_bytes: int | None = None
        """The size that the last round has granted. A batch may overdraw its credit, and a short
        command can add much, as COPY does. Writers then wait until that excess is evicted."""
        self._unswept_bytes = 0
        """The size of the victims whose pages may still count, as they await their sweep."""
        self._was_paced = False
        self._rows, self._bucket = rows, databases.BUCKET_OF[database]
        self.sizes = [
            RangeSize(rows.store, layout.bucket_range(rows.generation, it, *[self._bucket] * 2))
            for it in (layout.DATA, layout.PAGE, layout.GARBAGE)
        ]
        self._victims = Victims(rows, self._bucket)

    @property
    def size_bytes(self) -> int:
        """The size of its keys and values."""
        return sum(map(self._rows.size_of, self.sizes))

    @property
    def _is_measured(self) -> bool:
        """Whether the scans have ended. Until then, the pages of victims look like live ones."""
        return all(it.is_loaded for it in self.sizes)

    def on_searched(self, _: None) -> None:
        """Called after a search for queues, which may have cleared further keys for eviction."""
        self._victims.try_again()

    def _may_evict(self, it: Candidate) -> bool:
        key = it.row_key[layout.NAME_OFFSET :]
        if is_string(it.flags):
            return not self.queues.may_own(key, True)
        # Only its workers reveal a home-made queue, so the types of queues stay in any case.
        is_known = it.version <= self.queues.examined_index and not self.queues.may_own(key, False)
        return is_known and type_of(it.flags).number not in QUEUE_TYPES

    def evict(self) -> list[Candidate]:
        """Return the victims of the next round, and renew the credit."""
        size_bytes, slack_bytes = self.size_bytes, int(self.allowed_bytes * _SLACK)
        is_known = self._is_measured and self.queues.are_known
        can_evict = is_known and not self._victims.is_in_vain
        is_paced = can_evict and not self.queues.has_any  # no job waits for evictions
        self._renew_credit(size_bytes, slack_bytes, is_paced)
        if not self._was_paced:  # all of the excess may be the victims of an earlier leader
            self._unswept_bytes = max(size_bytes - self.allowed_bytes, 0)
        self._was_paced = is_paced
        has_garbage = self._rows.size_of(self.sizes[-1]) > 0
        if not (has_garbage and is_paced):  # only pacing makes sure that the garbage ends
            self._unswept_bytes = 0
        garbage_bytes = max(self._unswept_bytes, slack_bytes) if has_garbage else 0
        excess_bytes = size_bytes - garbage_bytes - self.allowed_bytes
        if not can_evict or excess_bytes <= 0:
            return []
        victims = self._victims.take(excess_bytes, self._may_evict)
        self._unswept_bytes += sum(it.size_bytes for it in victims if it.flags & layout.PAGED)
        return victims

    def _renew_credit(self, size_bytes: int, slack_bytes: int, is_paced: bool) -> None:
        if size_bytes <= self.allowed_bytes + slack_bytes:
            ceiling_bytes = self.allowed_bytes + slack_bytes
        elif is_paced:  # writers get half of what has been freed, so the cache shrinks
            last_bytes = size_bytes if self._ceiling_bytes is None else self._ceiling_bytes
            ceiling_bytes = min(last_bytes, (last_bytes + size_bytes) // 2)
        else:
            ceiling_bytes = size_bytes + slack_bytes
        self.credit_bytes = ceiling_bytes - size_bytes + 1
        self._ceiling_bytes = ceiling_bytes if self._is_measured else None

    def stop_pacing(self) -> None:
        """Forget the last round, so that no writer waits for growth that others have admitted."""
        self.credit_bytes, self._ceiling_bytes, self._was_paced = 1, None, False


class Caches:
    """The caches of one replica. It has all that are declared, as any may move to its group."""

    def __init__(self, shard: ShardBase) -> None:
        self.by_bucket: dict[int, Cache] = {}
        self.due = False
        """Whether the leader has to look for victims as soon as its last ones are gone."""
        self.refusal: resp.ReplyError | None = None
        """The error while the disks are too full for caches."""
        self._shard = shard
        self._rows = shard.rows
        self._is_loading = self._has_waiters = False

    def tick(self) -> None:
        """Follow the setting and the room on the disks."""
        self._follow_setting()
        shard, caches, space = self._shard, self.by_bucket, self._shard.host.disk_space
        self.due, self.refusal = bool(caches) or self._has_waiters, None
        if not caches:
            return
        share_bytes = space.room_for_caches(shard) / len(caches)
        for cache in caches.values():
            cache.allowed_bytes = int(min(cache.declared_bytes, share_bytes))
            if not shard.rows.partial:
                cache.queues.check_whole()
            if not shard.serving:
                cache.stop_pacing()
        if why := space.shortage_for_caches(shard):
            self.refusal = Refusal(Urgency.PUSH, f"{why}: the room is for jobs, not caches").reply
        if not (self._is_loading or all(it.is_loaded for it in self._rows.sizes)):
            self._is_loading = True
            shard.turn.start(
                Job(self._load(), lambda _: None, partial(shard.has_given_up, self._rows))
            )

    def _follow_setting(self) -> None:
        host, rows = self._shard.host, self._shard.rows
        if rows is not self._rows:
            self._rows, self.by_bucket, self._is_loading = rows, {}, False
        setting = host.authenticator.copy.cache_databases
        if not (setting or self.by_bucket) or host.table.mode != databases.STANDALONE:
            return
        before, self.by_bucket = self.by_bucket, {}
        for database, size_bytes in cache_databases.parse(setting.encode()).items():
            bucket = databases.BUCKET_OF[database]
            cache = before.get(bucket) or Cache(self._shard, database, size_bytes)
            self.by_bucket[bucket], cache.declared_bytes = cache, size_bytes
        rows.sizes = [it for cache in self.by_bucket.values() for it in cache.sizes]
        rows.matched_in_caches = [it.queues.matched for it in self.by_bucket.values()]

    def _load(self) -> Generator[None, None, None]:
        budget = self._shard.turn.answer_budget
        while size := next((it for it in self._rows.sizes if not it.is_loaded), None):
            if not budget.spent:
                size.load()
                budget.left_bytes -= KEYS_LOADED_WORK_BYTES
            yield
        self._is_loading = False

    def search(
        self,
        sampled: list[tuple[int, QueueId]],
        queues_of: Callable[[int, bytes], list[QueueId]],
        index: int,
    ) -> None:
        """Note the sampled queues, each with its database, and begin a search of each cache.

        `queues_of` returns the queues that a key of a database reveals. `index` is the last entry
        whose rows the sample has seen.
        """
        shard = self._shard
        self._follow_setting()
        gone = partial(shard.has_given_up, self._rows)
        for cache in self.by_bucket.values():
            cache.queues.note_sampled(it for at, it in sampled if at == cache.database)
            if not cache.queues.is_searching:
                steps = cache.queues.search(partial(queues_of, cache.database), index)
                shard.turn.start_now(Job(steps, cache.on_searched, gone))

    def admit(self, bucket: int, size_bytes: int) -> bool:
        """Book a batch of writes; return False if it has to wait for the next round."""
        if (cache := self.by_bucket.get(bucket)) is None:
            return True
        is_admitted = cache.credit_bytes > 0
        cache.credit_bytes -= size_bytes * is_admitted
        self.due = self.due or cache.credit_bytes <= 0
        self._has_waiters = self._has_waiters or not is_admitted
        return is_admitted

    def refusal_of(self, args: list[bytes]) -> resp.ReplyError | None:
        """Return the error if the disks are too full for a write that only adds to a cache."""
        keys = growing_keys(args) if self.refusal else []
        cache = self.by_bucket.get(hashing.bucket_of(keys[0][0])) if keys else None
        if cache is None or any(cache.queues.may_own(*it) for it in keys):
            return None
        return None if urgency_and_role(args)[1] is Role.WORKER else self.refusal

    def take(self) -> list[list[bytes]]:
        """Return the evictions for the next entry, and let the writes that wait go on."""
        shard, victims = self._shard, []
        if shard.rows.partial or shard.batch_overfull:
            return []
        self._follow_setting()
        # A leader whose settings are outdated could evict from a database that is no cache now.
        is_sure = not shard.host.authenticator.behind and shard.rows.protocol >= features.CACHES
        for cache in self.by_bucket.values():
            if cache.queues.check_whole() and is_sure:
                victims += cache.evict()
            else:
                cache.stop_pacing()
        self.due = bool(victims)
        if self._has_waiters:
            self._has_waiters = False
            shard.host.listener.on_batch_drained()
        return [[DISCARD, it.row_key[layout.NAME_OFFSET :], b"%d" % it.version] for it in victims]
