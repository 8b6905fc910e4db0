"""The databases of one replica that have a size limit, as the cluster's settings declare them.

`shards/proposing.py` owns a `SizedDatabases` for each replica. It holds one object for each such
database, of the class for its policy, and passes the admission of writes on to that object. For the
leader, it also collects the evictions that go into the next entry.

Every replica measures the databases, so that a new leader can enforce their sizes at once. A
replica has objects for all declared databases, because any of them may move to its group.

The *credit* of a database is the number of bytes that are admitted until its next measure (see
`sized_database.py`). A *round* is one search of a cache for *victims*, the keys to evict.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Generator
from functools import partial
from typing import Final, NamedTuple

from eraft import databases
from eraft._impl import hashing, resp
from eraft.metaserver import database_sizes
from eraft.metaserver.database_sizes import Policy, Size
from eraft.node.admission.full_disks import growing_keys
from eraft.node.shards.shard_base import KEYS_LOADED_WORK_BYTES, ShardBase
from eraft.node.sizes.cache import Cache
from eraft.node.sizes.sized_database import SizedDatabase
from eraft.node.sizes.sparing_cache import SparingCache
from eraft.node.sizes.victims import Candidate
from eraft.node.turn import Job
from eraft.shardkv.eviction import DISCARD
from eraft.storage import rows as layout

_CLASSES: Final[dict[Policy, type[SizedDatabase]]] = {
    Policy.NOEVICTION: SizedDatabase,
    Policy.VOLATILE: Cache,
    Policy.ALLKEYS: Cache,
    Policy.CACHE_DATABASES: SparingCache,
}


class _NextEntry(NamedTuple):
    """The entry that gets the writes of the group's write batch."""

    shard: ShardBase
    entry_index: int

    @property
    def closed(self) -> bool:
        """Whether the entry is applied, or will never come because all its writes were refused."""
        shard = self.shard
        return shard.applied >= self.entry_index or not (shard.batching or shard.proposals)


class SizedDatabases:
    """Follows the settings and the disks, and runs the rounds of evictions for `Proposing`."""

    def __init__(self, shard: ShardBase) -> None:
        self.by_bucket: dict[int, SizedDatabase] = {}
        """The replica keeps this dictionary too, so it is changed in place."""
        self.sparing: list[SparingCache] = []
        """The caches of the setting `cache-databases`."""
        self.due = False
        """Whether the leader has to call `take` as soon as it has applied the last commands that it
        has logged by itself, such as earlier evictions.
        """
        self._shard = shard
        self._rows = shard.rows
        self._declared: dict[int, Size] = {}
        self._caches: deque[Cache] = deque()
        self._is_following = False
        """Whether the stored settings have been read. Any later size is a change by an operator."""
        self._is_changed = False
        """Whether the set of databases with a size has changed since the last tick."""
        self._is_loading = False
        """Whether the job of `_load` is running."""
        self._has_waiters = False
        """Whether writes wait for credit, and have to be resumed."""

    def tick(self) -> None:
        """Follow the settings and the room on the disks."""
        self.follow_settings()
        shard = self._shard
        if self._is_changed:  # the parser may admit writes only to databases without a size
            self._is_changed = False
            shard.host.listener.on_ownership_changed(shard.gid)
        if not shard.serving:  # only a leader has rounds
            self._resume_waiters()
        self.due = bool(self._caches) or self._has_waiters
        if not self.by_bucket:
            return
        if self._caches:
            share_bytes = shard.host.disk_space.room_for_caches(shard) / len(self._caches)
            shortage = shard.host.disk_space.shortage_for_caches(shard)
            for cache in self._caches:
                cache.follow_disks(share_bytes, shortage)
        for sized in self.by_bucket.values():
            sized.tick()
        if not (self._is_loading or all(it.is_loaded for it in self._rows.sizes)):
            self._is_loading = True
            gone = partial(shard.has_given_up, self._rows)
            shard.turn.start(Job(self._load(), lambda _: None, gone))

    def follow_settings(self) -> None:
        """Make the databases those of the node's settings, on the replica's present rows."""
        host = self._shard.host
        rows = self._shard.rows
        if rows is not self._rows:
            # A snapshot has replaced the rows, so all databases have to be measured anew.
            self._rows = rows
            self._is_loading = False
            self._is_following = False
            self._declare({})
        settings = host.authenticator.copy
        has_any = settings.database_sizes or settings.cache_databases or self._declared
        if has_any and host.table.mode == databases.STANDALONE:
            declared = database_sizes.declared(settings.database_sizes, settings.cache_databases)
            if declared != self._declared:
                self._declare(declared)
        self._is_following = True

    def _declare(self, declared: dict[int, Size]) -> None:
        """Keep one object for each declared database. A change of policy makes a new one."""
        before = self.by_bucket.copy()
        self.by_bucket.clear()
        for database, size in declared.items():
            sized = before.get(databases.BUCKET_OF[database])
            if sized is None or sized.policy is not size.policy:
                successor = _CLASSES[size.policy](self._shard, database, size)
                # Keep the measured ranges, as the size would not be enforced during a new scan.
                if sized is not None:
                    successor.ranges = sized.ranges
                sized = successor
            if self._is_following and size != self._declared.get(database):
                sized.resize(size.size_bytes)
            self.by_bucket[sized.bucket] = sized
        self._is_changed = self._is_changed or declared.keys() != self._declared.keys()
        self._declared = declared
        self._caches = deque(it for it in self.by_bucket.values() if isinstance(it, Cache))
        self.sparing = [it for it in self._caches if isinstance(it, SparingCache)]
        # From now on, each write to the rows updates these sizes, and notes keys of job queues.
        self._rows.sizes = [it for sized in self.by_bucket.values() for it in sized.ranges]
        self._rows.matched_in_caches = [it.queues.matched for it in self.sparing]

    def _load(self) -> Generator[None, None, None]:
        """Scan the stored rows of the databases in turn, so that a large one delays no other."""
        budget = self._shard.turn.answer_budget
        while unloaded := [it for it in self._rows.sizes if not it.is_loaded]:
            for size in unloaded:
                while budget.spent:
                    yield
                if size in self._rows.sizes and not size.is_loaded:
                    size.load()
                    budget.left_bytes -= KEYS_LOADED_WORK_BYTES
                yield
        self._is_loading = False

    def grant_credit(self, bucket: int) -> int | None:
        """Return the bytes that the next batch may add to a database, None for no limit.

        With 0 the batch has to wait, and the listener's `on_batch_drained` resumes it.
        """
        self.follow_settings()  # a client may have raised the size since the last tick
        sized = self.by_bucket.get(bucket)
        if sized is None or not self._shard.ownership.served[bucket]:
            # If the database has moved, the log rejects the batch, and its front is told.
            return None
        credit_bytes = sized.grant_credit()
        if not credit_bytes:
            self.due = self._has_waiters = True
        return credit_bytes

    def book_direct(self, args: list[bytes]) -> bool:
        """Take the credit for a write that comes in no relayed batch; False if it has to wait."""
        keys = growing_keys(args)
        bucket = hashing.bucket_of(keys[0]) if keys else -1
        credit_bytes = self.grant_credit(bucket)
        if credit_bytes:
            entry = _NextEntry(self._shard, self._shard.entries.last_index + 1)
            self.by_bucket[bucket].book(entry, sum(map(len, args)))
        return credit_bytes != 0

    def refusal_of(self, args: list[bytes]) -> resp.ReplyError | None:
        """Return the error if a command for the log adds to a database that has no room for it."""
        keys = growing_keys(args)
        sized = self.by_bucket.get(hashing.bucket_of(keys[0])) if keys else None
        return sized.refusal_of(args) if sized is not None and sized.may_refuse else None

    def _next_round(self) -> list[Candidate]:
        """Return the victims of the next cache that has any. Several would delay the entry."""
        for _ in range(len(self._caches)):
            self._caches.rotate(-1)
            if victims := self._caches[0].evict():
                return victims
        return []

    def take(self) -> list[list[bytes]]:
        """Return the evictions for the next entry, and let the writes that wait try again."""
        shard = self._shard
        if shard.rows.partial or shard.batch_overfull:
            return []
        self.follow_settings()
        victims = self._next_round()
        self.due = bool(victims)
        self._resume_waiters()
        # With the version, the command spares a key that a client writes before the eviction.
        return [[DISCARD, it.row_key[layout.NAME_OFFSET :], b"%d" % it.version] for it in victims]

    def _resume_waiters(self) -> None:
        if self._has_waiters:
            self._has_waiters = False
            self._shard.host.listener.on_batch_drained()
