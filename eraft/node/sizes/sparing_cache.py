"""The policy of the setting `cache-databases`: a cache that spares whatever may be a job.

This policy has to guess which keys are jobs, so eraft does not recommend it. But its users rely on
what it has always spared, and INFO tells their job libraries `noeviction`.

It never evicts a list, a sorted set or a stream, nor a key that the search for queues
(`queue_search.py`) has yet to see. If the database has a queue, it evicts only strings that do not
belong to that queue. `monitoring/queues/queue_sampler.py` starts the searches.

A *round* is one search of the cache for *victims*, the keys to evict (see `cache.py`). The
*samples* are the queues that the monitoring has found.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from typing import ClassVar

from eraft._impl import resp
from eraft.jobs.declaration import QueueId
from eraft.metaserver.database_sizes import Size
from eraft.node.shards.shard_base import ShardBase
from eraft.node.sizes.cache import Cache
from eraft.node.sizes.queue_search import QueueSearch
from eraft.node.sizes.victims import Candidate
from eraft.node.turn import Job
from eraft.shardkv.types.value_types import QUEUE_TYPES, is_string, type_of
from eraft.storage import rows as layout


class SparingCache(Cache):
    """A database in `cache-databases`."""

    _EXHAUSTED: ClassVar[str] = (
        "`cache-databases` spares its keys: delete some, or choose a policy in `database-sizes`"
    )
    _LAGGING: ClassVar[str] = (
        "`cache-databases` finds too few keys to evict: choose a policy in `database-sizes`"
    )

    def __init__(self, shard: ShardBase, database: int, declared: Size) -> None:
        super().__init__(shard, database, declared)
        self.queues = QueueSearch(shard, database)
        self._cleared = 0
        """The candidates since the last search that could be evicted."""
        self._uncleared = 0
        """The candidates since the last search that had to stay, as they were written after it."""

    def tick(self) -> None:
        if not self._rows.partial:
            self.queues.check_whole()
        super().tick()

    @property
    def awaits_search(self) -> bool:
        """Whether the writers are faster than the searches, so that the rounds lack victims."""
        if self.used_bytes <= self.allowed_bytes:
            return False
        is_stuck = self._uncleared > 0 and self._victims.is_in_vain
        return is_stuck or self._uncleared > self._cleared or not self.queues.are_known

    def search(
        self, sampled: Iterable[QueueId], queues_of: Callable[[bytes], list[QueueId]], index: int
    ) -> None:
        """Note the queues of a sample, and begin a search.

        `queues_of` returns the queues that a key reveals. `index` is the last entry whose rows the
        sample has seen.
        """
        self.queues.note_sampled(sampled)
        if not self.queues.is_searching:
            gone = partial(self._shard.has_given_up, self._rows)
            job = Job(self.queues.search(queues_of, index), self._on_searched, gone)
            self._shard.turn.start_now(job)

    def _on_searched(self, _: None) -> None:
        self._cleared = self._uncleared = 0
        self._victims.try_again()

    def _may_evict(self, candidate: Candidate) -> bool:
        # Only its workers reveal a home-made queue, so the types of queues stay in any case.
        if type_of(candidate.flags).number in QUEUE_TYPES:
            return False
        if self.queues.may_own(candidate.row_key[layout.NAME_OFFSET :], is_string(candidate.flags)):
            return False
        # The key was written after the last search, so it may belong to a queue not found yet.
        if candidate.version > self.queues.examined_index:
            self._uncleared += 1
            return False
        self._cleared += 1
        return True

    def _is_enforced(self) -> bool:
        """Return whether the size holds now. It does not before the first search for queues."""
        # The check is skipped while an entry is partly applied.
        is_whole = self._rows.partial or self.queues.check_whole()
        return is_whole and self.queues.are_known and super()._is_enforced()

    def _has_candidates(self) -> bool:
        return not self._victims.is_in_vain

    def _is_exhausted(self) -> bool:
        """Return whether a whole lap over the keys has found no victim.

        A long run of spared keys is not enough: it only pauses the rounds.
        """
        return self._victims.has_lapped and not (self._has_garbage or self.awaits_search)

    def refusal_of(self, args: list[bytes]) -> resp.ReplyError | None:
        return None if self.queues.is_of_library(args) else super().refusal_of(args)

    def _passes_short_disks(self, args: list[bytes]) -> bool:
        return self.queues.may_be_job(args) or super()._passes_short_disks(args)
