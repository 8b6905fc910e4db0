"""The search for job queues in a database of `cache-databases`, whose keys must not be evicted.

The *samples* behind `eraft queues` have bounded work and memory, so they can miss a queue among
many. An eviction must not rely on them. So a `SparingCache` also *examines* each of its keys that
matches a pattern of a job library, to learn which queue the key belongs to. It finds the stored
keys by a scan, and later keys as they are written.

The search runs as a background job, and starts afresh in each *period*, so that it forgets the
queues that are gone.

A *home-made* queue is one of no known library (`UNKNOWN`). The *sources* of a queue are the keys
that hold its jobs. A *start* is a prefix of keys. An index is always one of the group's log, and
each row has the index of its last write.
"""

from collections.abc import Callable, Generator, Iterable
from contextlib import closing
from math import inf
from typing import Final, NamedTuple, Self

from eraft import databases, limits
from eraft._impl import row_codec as codec
from eraft._impl import row_slices
from eraft.jobs import dead_jobs, libraries
from eraft.jobs.declaration import QueueId
from eraft.jobs.libraries.unknown import REGISTERED, UNKNOWN
from eraft.metaserver import watched_queues
from eraft.node.admission.full_disks import growing_keys, library_writes, writes_in
from eraft.node.shards.shard_base import KEYS_LOADED_WORK_BYTES, ShardBase, matched_keys
from eraft.shardkv.urgency import Urgency
from eraft.storage import rows as layout

_UNEXAMINED: Final = -1
_OF_STRINGS: Final = frozenset(("string", "bitmap", "hyperloglog", "generic"))
"""The groups of commands that cannot add a job to a collection."""
_PATTERNS: Final = tuple(it for it in libraries.PATTERNS if it.text)
"""The patterns of the keys to examine. A pattern without text is left out: it matches every list,
sorted set or stream. Those keys are never evicted anyway, and there may be millions of them.
"""


class _LibraryKeys(NamedTuple):
    """The keys that job libraries write for some queues."""

    sources: frozenset[bytes]
    starts: tuple[bytes, ...]

    @classmethod
    def of(cls, queues: list[QueueId]) -> Self:
        """Return the keys of these queues.

        A list on which clients merely block is left out, as it may be the signal of a lock.
        """
        # A home-made queue is REGISTERED if a set of queues names it, as in Resque and RQ.
        own = [it for it in queues if it.library != UNKNOWN or it.variant == REGISTERED]
        # The search has stopped at its limit, so any key may belong to a queue that it has not
        # found.
        if len(own) >= limits.CACHE_QUEUES:
            return cls(frozenset(), (b"",))
        sources = (it.key for queue in own for it in libraries.layout_of(queue).sources)
        starts = {it for of in own for it in libraries.LIBRARIES[of.library].key_starts(of)}
        return cls(frozenset(sources), tuple(starts))

    def has(self, key: bytes) -> bool:
        """Return whether a key, without its tag, is one of them."""
        return key in self.sources or key.startswith(self.starts)


class QueueSearch:
    """The search for the queues of one cache, and its results."""

    def __init__(self, shard: ShardBase, database: int) -> None:
        self._shard = shard
        self._rows = shard.rows
        self._tag = databases.TAGS[database]
        self._database = database
        self._bucket = bucket = databases.BUCKET_OF[database]
        self._start, self._end = layout.bucket_range(
            shard.rows.generation, layout.DATA, bucket, bucket
        )
        # The replica's rows add to `matched` each written key that fits one of the patterns.
        self.matched = matched_keys(self._start, _PATTERNS)
        self.has_any = False
        """Whether the database is known to have a queue."""
        self.is_searching = False
        self.examined_index = _UNEXAMINED
        """A key that was written after this entry may belong to a queue not found yet."""
        self._required_index = 0
        """The index that the search has to reach, because a move or a restore has ended there and
        may have brought a queue along.
        """
        self._is_whole = False
        """The last result of `check_whole`."""
        self._missed_index: float = _UNEXAMINED
        """The next scan examines the keys written after this entry. `inf` if none is needed."""
        self._scan_index = inf
        """The same for the scan that is under way."""
        self._cursor = self._end
        """The row key at which the scan goes on. It is `_end` while no scan is under way."""
        self._scan_patterns = _PATTERNS
        self._unexamined: list[bytes] = []
        """The row keys that have matched a pattern, and whose queues are not looked up yet."""
        self._sampled: set[QueueId] = set()
        self._found: set[QueueId] = set()
        self._found_before: set[QueueId] = set()
        """The queues of the last period. Those that this one does not find are forgotten."""
        self._period_s = -inf
        """When the present period began."""
        self._spared_strings: tuple[bytes, ...] = ()
        """The starts of the strings that must stay."""
        self._library_keys: _LibraryKeys | None = None
        """The keys of the known queues, None if they have to be computed again."""

    @property
    def are_known(self) -> bool:
        """Whether the search has met the queues that came with a start, a move or a restore."""
        return self.examined_index >= self._required_index

    def may_own(self, key: bytes, is_string: bool) -> bool:
        """Return whether a key may belong to a queue. Any collection can hold a job."""
        if is_string:
            return key.startswith(self._spared_strings)
        return self.has_any or not self.are_known or dead_jobs.is_own_key(key[len(self._tag) :])

    def is_of_library(self, args: list[bytes]) -> bool:
        """Return whether a write is one of a job library, which a full cache has to take."""
        writes = library_writes(args)
        # `Urgency.COMMAND` does not prove that the write is a library's, because it follows from
        # the shape of a key alone.
        is_declared = libraries.urgency_of(writes) not in (None, Urgency.COMMAND)
        if is_declared or libraries.enqueues(writes):
            return True
        keys = [it.removeprefix(self._tag) for it in growing_keys(args)]
        # The first push to a queue has to pass too, or no search could ever find that queue.
        if len(keys) > 1 and any(it.matches(key) for it in _PATTERNS for key in keys):
            return True
        if self._library_keys is None:
            self._library_keys = _LibraryKeys.of(self._queues)
        named = watched_queues.parse(self._shard.host.authenticator.copy.watched_queues.encode())
        return any(self._library_keys.has(it) or (self._database, it) in named for it in keys)

    def may_be_job(self, args: list[bytes]) -> bool:
        """Return whether a write may add a job to a home-made queue, or to one not found yet."""
        if not self.are_known:
            return any(spec.group not in _OF_STRINGS for spec, _ in writes_in(args))
        keys = {it.removeprefix(self._tag) for it in growing_keys(args)}
        return any(it.library == UNKNOWN and it.name in keys for it in self._sampled)

    @property
    def _queues(self) -> list[QueueId]:
        return [*self._sampled | self._found | self._found_before]

    def check_whole(self) -> bool:
        """Return whether the database is complete: no move, restore or import is filling it.

        While some keys of a queue are missing, its library may not recognise the queue.
        """
        shard = self._shard
        is_whole = shard.serves(self._bucket) and not (
            shard.host.authenticator.only or shard.state_machine.is_replayed(self._bucket)
        )
        if is_whole and not self._is_whole:
            self._take_matches()
            if self._unexamined:
                self._required_index = shard.applied
        self._is_whole = is_whole
        return is_whole

    def note_sampled(self, queues: Iterable[QueueId]) -> None:
        """Also spare the queues of the samples, which can find a queue by its workers or name."""
        self._sampled = set(queues)
        self._spare()

    def _spare(self) -> None:
        """Update the keys that must stay, after the known queues have changed."""
        queues = self._queues
        self._library_keys = None
        # At the limit, some queues are unknown. The empty prefix then spares all strings.
        starts = libraries.string_starts(queues) if len(queues) < limits.CACHE_QUEUES else {b""}
        self.has_any = bool(queues)
        self._spared_strings = tuple(self._tag + it for it in starts)

    def search(
        self, queues_of: Callable[[bytes], list[QueueId]], index: int
    ) -> Generator[None, None, None]:
        """Examine the keys that were written up to the entry `index`, a slice in each turn.

        If a key matches while the database is incomplete, this search ends, and the next one
        resumes it.
        """
        self.is_searching = True
        self._begin()
        budget = self._shard.turn.answer_budget
        while self._has_work and (self._is_whole or not self._unexamined):
            if not (self._rows.partial or budget.spent):
                if not self._unexamined:
                    self._scan()
                    budget.left_bytes -= KEYS_LOADED_WORK_BYTES
                elif self.check_whole():
                    self._examine(queues_of)
            yield
        if not self._has_work:
            self.examined_index = max(self.examined_index, index)
        self.is_searching = False

    @property
    def _has_work(self) -> bool:
        has_keys = bool(self._unexamined) or self._cursor != self._end
        return has_keys and len(self._found) < limits.CACHE_QUEUES

    def _begin(self) -> None:
        """Prepare a search: begin a new period if one is due, and a scan if keys were missed."""
        now_s = self._shard.turn.now_s
        if not self._has_work and now_s - self._period_s >= limits.QUEUE_KEPT_S / 2:
            self._period_s = now_s
            self._found_before = self._found
            self._found = set()
            # Scan all keys again, to learn which of the known queues still exist.
            if self._found_before:
                self._missed_index = _UNEXAMINED
        self._take_matches()
        if self._missed_index < inf:
            self._scan_index = min(self._scan_index, self._missed_index)
            self._cursor = self._start
            self._scan_patterns = _PATTERNS
            self._missed_index = inf

    def _take_matches(self) -> None:
        """Queue the new matches. If there are too many, a scan has to find them again."""
        self.matched.note(self._rows.rows)
        has_room = len(self._unexamined) < limits.KEYS_MATCHED
        if self.matched.is_full or not has_room:
            # An incomplete database may still receive old rows, so its scan has to examine all.
            index = self.examined_index if self._is_whole else _UNEXAMINED
            self._missed_index = min(self._missed_index, index)
        if has_room:
            self._unexamined += self.matched.take()

    def _examine(self, queues_of: Callable[[bytes], list[QueueId]]) -> None:
        """Take one key that has matched, and add the queues that it belongs to."""
        queues = queues_of(self._unexamined.pop()[layout.NAME_OFFSET + len(self._tag) :])
        if not self._found.issuperset(queues):
            self._found.update(queues)
            self._spare()

    def _scan(self) -> None:
        """Match the next rows."""
        with closing(self._rows.sliced_scan(self._cursor, self._end, verify=False)) as scan:
            keys, rows, _, pause = row_slices.take(
                scan, limits.KEYS_MATCHED, limits.ROWS_FETCHED_BYTES
            )
        # Continue where the scan has paused, or else right behind its last key.
        self._cursor = pause or (keys[-1] + b"\0" if keys else self._end)
        scanned = matched_keys(self._start, self._scan_patterns)
        by_key = dict(zip(keys, rows, strict=True))
        scanned.note({**by_key})
        # The second field of a row's header is the index of its last write.
        new = [it for it in scanned.take() if codec.decode_header(by_key[it])[1] > self._scan_index]
        if self._cursor == self._end:
            self._end_scan()
        self._unexamined += new

    def _end_scan(self) -> None:
        """End a scan, and queue the keys that were written while it ran.

        A job may have moved to a key that the scan had already passed. If too many keys were
        written to keep them all, one more scan finds their queues by the *anchors*, the keys that
        do not move.
        """
        self._take_matches()
        if self._missed_index < inf and self._scan_patterns is _PATTERNS:
            self._cursor = self._start
            self._scan_patterns = libraries.ANCHORS
        else:
            self._scan_index = inf
