"""The search for the job queues in a database of `cache-databases`, whose keys must stay.

The samples behind `eraft queues` have bounded work and room, so they can miss a queue among many.
An eviction must not rest on that. So a cache examines every key of its own that has a library's
pattern: the stored ones by a scan, and later ones as they are written.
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
"""The others match each list, sorted set or stream. These stay anyway, and may be millions."""


class _LibraryKeys(NamedTuple):
    """The keys that job libraries write for some queues."""

    sources: frozenset[bytes]
    starts: tuple[bytes, ...]

    @classmethod
    def of(cls, queues: list[QueueId]) -> Self:
        """A list on which clients merely block is left out: it may be the signal of a lock."""
        own = [it for it in queues if it.library != UNKNOWN or it.variant == REGISTERED]
        if len(own) >= limits.CACHE_QUEUES:  # the search has stopped, so there may be others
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
        self._shard, self._rows, self._tag = shard, shard.rows, databases.TAGS[database]
        self._database = database
        self._bucket = bucket = databases.BUCKET_OF[database]
        self._start, self._end = layout.bucket_range(
            shard.rows.generation, layout.DATA, bucket, bucket
        )
        self.matched = matched_keys(self._start, _PATTERNS)
        self.has_any = self.is_searching = False
        self.examined_index = _UNEXAMINED
        """A key that was written after this entry may belong to a queue not found yet."""
        self._required_index = 0
        """The entry that has ended a move or a restore, if that may have brought a queue along."""
        self._is_whole = False
        self._missed_index: float = _UNEXAMINED
        """The next scan examines the keys written after this entry. `inf` if none is needed."""
        self._scan_index = inf
        """The same for the scan that is under way."""
        self._cursor, self._scan_patterns = self._end, _PATTERNS
        self._unexamined: list[bytes] = []
        self._sampled: set[QueueId] = set()
        self._found: set[QueueId] = set()
        self._found_before: set[QueueId] = set()
        """The queues of the last period. Those that this one does not find are forgotten."""
        self._period_s = -inf
        self._spared_strings: tuple[bytes, ...] = ()
        """The starts of the strings that must stay."""
        self._library_keys: _LibraryKeys | None = None
        """None if they have to be listed anew."""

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
        # The urgency of a small command is no proof: its library has gone only by a key's shape.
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
        """Return whether all keys are here. Before that, no library may recognise its queue."""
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
        """Spare the queues of the samples too, which also go by workers and by names."""
        self._sampled = set(queues)
        self._spare()

    def _spare(self) -> None:
        queues = self._queues
        self._library_keys = None
        starts = libraries.string_starts(queues) if len(queues) < limits.CACHE_QUEUES else {b""}
        self.has_any, self._spared_strings = bool(queues), tuple(self._tag + it for it in starts)

    def search(
        self, queues_of: Callable[[bytes], list[QueueId]], index: int
    ) -> Generator[None, None, None]:
        """Examine the keys up to an entry.

        A search that meets a match of an incomplete database ends, and the next one resumes it.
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
        now_s = self._shard.turn.now_s
        if not self._has_work and now_s - self._period_s >= limits.QUEUE_KEPT_S / 2:
            self._period_s, self._found_before, self._found = now_s, self._found, set()
            if self._found_before:
                self._missed_index = _UNEXAMINED
        self._take_matches()
        if self._missed_index < inf:
            self._scan_index = min(self._scan_index, self._missed_index)
            self._cursor, self._scan_patterns, self._missed_index = self._start, _PATTERNS, inf

    def _take_matches(self) -> None:
        """Queue the new matches. If there are too many, a scan has to find them again."""
        self.matched.note(self._rows.rows)
        has_room = len(self._unexamined) < limits.KEYS_MATCHED
        if self.matched.is_full or not has_room:
            index = self.examined_index if self._is_whole else _UNEXAMINED  # old rows may arrive
            self._missed_index = min(self._missed_index, index)
        if has_room:
            self._unexamined += self.matched.take()

    def _examine(self, queues_of: Callable[[bytes], list[QueueId]]) -> None:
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
        self._cursor = pause or (keys[-1] + b"\0" if keys else self._end)
        scanned = matched_keys(self._start, self._scan_patterns)
        by_key = dict(zip(keys, rows, strict=True))
        scanned.note({**by_key})
        new = [it for it in scanned.take() if codec.decode_header(by_key[it])[1] > self._scan_index]
        if self._cursor == self._end:
            self._end_scan()
        self._unexamined += new

    def _end_scan(self) -> None:
        """Follow the jobs that have moved to a key that the scan had passed.

        If such matches were dropped, one more scan finds their queues by keys that do not move.
        """
        self._take_matches()
        if self._missed_index < inf and self._scan_patterns is _PATTERNS:
            self._cursor, self._scan_patterns = self._start, libraries.ANCHORS
        else:
            self._scan_index = inf
