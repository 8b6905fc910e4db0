"""The bounded set of the queues that a replica watches, and of those for which it has no room.

Clients can create any number of queues, so `GroupQueues` keeps them in two bounded tiers. A
*watched* queue is read in every sample, and reported. An *omitted* queue is only remembered, and
read less often. `_Priority` decides which queues are watched, and `_Worth` decides which omitted
queue is forgotten first. A *doubtful* queue may be just a key on which a client awaits one reply.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterator
from enum import IntEnum
from itertools import chain
from typing import Final, NamedTuple, TypeAlias

from eraft import limits
from eraft.jobs import dead_jobs
from eraft.jobs.declaration import QueueId
from eraft.jobs.libraries.unknown import UNKNOWN
from eraft.metaserver.watched_queues import Watched
from eraft.node.monitoring.queues.replica_reader import ReplicaReader
from eraft.node.monitoring.queues.watched_queue import Siblings, WatchedQueue

Identity: TypeAlias = tuple[int, str, bytes]
"""The database, the library and the shown name of a queue."""
_BACKLOG_JOBS: Final = 1000
"""Shorter queues count as equally long, so that they do not keep displacing each other."""


class _Priority(NamedTuple):
    """The rank of a queue in the contest to be watched. The first field that differs decides."""

    is_named: bool
    is_in_trouble: bool
    has_jobs: bool
    """Keys that several queues share always count as having jobs."""
    has_had_jobs: bool
    is_of_library: bool
    fairness: int
    """Lower in a database with more watched queues, so that one database cannot hide the others."""
    backlog: int
    """It rises each time that the number of waiting jobs doubles."""


class _Worth(IntEnum):
    """The rank of an omitted queue. If there is no room, one of the lowest rank is forgotten."""

    DESERTED = 0
    """A doubtful queue for which no client waits any more, like the key of a past reply."""
    DOUBTFUL = 1
    HEALTHY = 2
    """It is empty, or workers take its jobs."""
    STALLED = 3
    """It has jobs, and none has left in the last minute."""

    @classmethod
    def of(cls, queue: WatchedQueue) -> _Worth:
        if queue.is_doubtful:
            return cls.DOUBTFUL if queue.is_awaited else cls.DESERTED
        is_healthy = not queue.has_jobs or queue.figures.out_per_minute
        return cls.HEALTHY if is_healthy else cls.STALLED


class WatchList:
    """At most limits.QUEUES_WATCHED queues, and limits.QUEUES_OMITTED that wait for a place.

    An omitted queue is sampled like a watched one, only less often, and is not reported. So it has
    a history, which shows when it is in trouble.
    """

    def __init__(self, on_missed: Callable[[], None]) -> None:
        """`on_missed` is called if a queue with jobs cannot even be remembered."""
        self.watched: dict[Identity, WatchedQueue] = {}
        self.omitted: dict[Identity, WatchedQueue] = {}
        self.named: Watched = {}
        self._on_missed = on_missed
        self._by_worth: dict[_Worth, dict[Identity, None]] = {it: {} for it in _Worth}
        """The omitted queues, the least worth first."""
        self._siblings: dict[tuple[int, str, bytes], Siblings] = {}
        """By database, library and prefix."""
        self._claims = Counter[Identity]()
        """The keys that belong to the known queues of libraries. Each is counted under the identity
        that it would have as an unknown queue, so that `add` can refuse that identity."""
        self._counts = Counter[int]()
        """The number of watched queues in each database."""
        self._last: Identity | None = None
        """The watched queue with the lowest priority, None if that has to be found."""

    @property
    def room(self) -> int:
        """The number of further queues with jobs that can be remembered."""
        return limits.QUEUES_OMITTED - len(self._by_worth[_Worth.STALLED])

    @property
    def is_crowded(self) -> bool:
        """Whether a queue is omitted that is not doubtful."""
        return bool(self._by_worth[_Worth.HEALTHY] or self._by_worth[_Worth.STALLED])

    def get(self, identity: Identity) -> WatchedQueue | None:
        """Return a queue, watched or not."""
        return self.watched.get(identity) or self.omitted.get(identity)

    def known(self) -> Iterator[tuple[Identity, WatchedQueue]]:
        """Return all queues, watched or not."""
        return chain(self.watched.items(), self.omitted.items())

    def name_of(self, database: int, queue: WatchedQueue) -> tuple[int, bytes] | None:
        """Return the entry by which an operator has named a queue: by its name, or by its key."""
        names = (database, queue.layout.name), (database, queue.layout.key)
        return next((it for it in names if it in self.named), None)

    def keys_of(self, database: int, library: str, prefix: bytes) -> Collection[bytes]:
        """Return the first key of each queue that a library has with a prefix, watched or not."""
        siblings = self._siblings.get((database, library, prefix))
        return siblings.keys.values() if siblings else ()

    def ids_in(self, database: int) -> list[QueueId]:
        """Return the queues of a database, watched or not."""
        return [it.id for (number, _, _), it in self.known() if number == database]

    def count_omitted(self) -> int:
        """Return how many of the omitted queues had jobs when they were looked at."""
        return sum(it.has_jobs for it in self.omitted.values())

    def begin(self, named: Watched) -> None:
        """Begin a sample. The last one has changed the priorities."""
        self.named = named
        self._last = None

    def add(
        self,
        read: ReplicaReader,
        queue: QueueId,
        origin: bytes | None,
        now_s: float,
        suspect_until_s: float | None = None,
    ) -> None:
        """Add or refresh a queue, if it belongs to this group.

        `origin` is the key that has revealed the queue. The queue counts as in trouble until
        `suspect_until_s`.
        """
        found = WatchedQueue(queue, origin, now_s)
        keys = found.layout
        if not read.serves(keys.key) or dead_jobs.is_own_key(keys.key):
            return
        identity = read.database, queue.library, keys.name
        if identity in self._claims:
            return
        known = self.get(identity)
        # Keep the known queue with its history, unless another variant of it fits the keys better.
        if known and (known.id == queue or not _fits_better(read, found, known)):
            known.used_s = now_s
            known.is_awaited = True
            known.origin = origin or known.origin
            found = known
        if suspect_until_s is not None:
            found.suspect(suspect_until_s)
            if identity == self._last:
                self._last = None
        if found is self.watched.get(identity):
            return
        for claimed in _claims_of(identity, found):
            self.drop(claimed)
        if not found.has_jobs:
            found.peek(read)
        self.place(identity, found)

    def place(self, identity: Identity, queue: WatchedQueue) -> None:
        """Watch a queue if there is room, or if it can displace a lesser one. Otherwise omit it."""
        self.drop(identity)
        keys = queue.layout
        # A report cannot carry so long a name. Such a queue is at most omitted, and so counted.
        if max(len(keys.key), len(keys.name)) > limits.QUEUE_NAME_BYTES:
            if queue.has_jobs and len(self.omitted) * len(keys.key) <= limits.QUEUES_OMITTED_BYTES:
                self._omit(identity, queue)
        elif len(self.watched) < limits.QUEUES_WATCHED or self._make_room(identity, queue):
            self.watched[identity] = queue
            self._index(identity, queue)
            self._counts[identity[0]] += 1
            self._last = None
        else:
            self._omit(identity, queue)

    def drop(self, identity: Identity) -> None:
        """Forget a queue, if it is known."""
        if (queue := self.get(identity)) is None:
            return
        self._unindex(identity, queue)
        self.omitted.pop(identity, None)
        for omitted in self._by_worth.values():
            omitted.pop(identity, None)
        if self.watched.pop(identity, None) is not None:
            self._counts[identity[0]] -= 1
            self._last = None

    def _index(self, identity: Identity, queue: WatchedQueue) -> None:
        """Record the keys that a queue claims, and its place among the queues of its prefix."""
        self._claims.update(_claims_of(identity, queue))
        if queue.id.name is not None:  # idle workers say nothing about the keys that queues share
            database, library, _ = identity
            kind = database, library, queue.id.prefix
            queue.siblings = self._siblings.setdefault(kind, queue.siblings)
            queue.siblings.keys[queue.layout.name] = queue.layout.key

    def _unindex(self, identity: Identity, queue: WatchedQueue) -> None:
        for claimed in _claims_of(identity, queue):
            self._claims[claimed] -= 1
            if not self._claims[claimed]:
                del self._claims[claimed]
        if queue.id.name is not None:
            del queue.siblings.keys[queue.layout.name]
            if not queue.siblings.keys:
                database, library, _ = identity
                del self._siblings[database, library, queue.id.prefix]

    def _priority(self, identity: Identity, queue: WatchedQueue, others: int) -> _Priority:
        """Return the rank of a queue. `others` counts the other watched queues of its database."""
        database, library, _ = identity
        has_jobs = queue.has_jobs or queue.id.name is None
        return _Priority(
            is_named=bool(self.name_of(database, queue)),
            is_in_trouble=queue.is_in_trouble,
            has_jobs=has_jobs,
            has_had_jobs=has_jobs or queue.has_had_jobs,
            is_of_library=library != UNKNOWN,
            fairness=-others,
            backlog=((queue.figures.waiting or 0) // _BACKLOG_JOBS).bit_length(),
        )

    def _priority_of_watched(self, identity: Identity) -> _Priority:
        return self._priority(identity, self.watched[identity], self._counts[identity[0]] - 1)

    def _make_room(self, identity: Identity, queue: WatchedQueue) -> bool:
        """Omit the lowest watched queue if `queue` outranks it. Return whether that was done."""
        last = self._last = self._last or min(self.watched, key=self._priority_of_watched)
        database, _, _ = identity
        last_database, _, _ = last
        others = self._counts[database]
        if last_database == database:
            others -= 1
        if self._priority(identity, queue, others) <= self._priority_of_watched(last):
            return False
        displaced = self.watched[last]
        self.drop(last)
        self._omit(last, displaced)
        return True

    def _omit(self, identity: Identity, queue: WatchedQueue) -> None:
        """Remember a queue, if there is room or one of less worth to forget."""
        if len(self.omitted) < limits.QUEUES_OMITTED or self._forget_for(queue):
            self.omitted[identity] = queue
            self._by_worth[_Worth.of(queue)][identity] = None
            self._index(identity, queue)

    def _forget_for(self, queue: WatchedQueue) -> bool:
        """Forget the omitted queue of the least worth, if this one has more."""
        least = next(worth for worth, omitted in self._by_worth.items() if omitted)
        # One real queue is lost, either this one or the forgotten one, so a scan must find it
        # again.
        if queue.has_jobs and least >= _Worth.HEALTHY:
            self._on_missed()
        # A new queue with jobs counts as stalled, because only samples can show that it is healthy.
        if least >= (_Worth.STALLED if queue.has_jobs else _Worth.of(queue)):
            return False
        self.drop(next(iter(self._by_worth[least])))
        return True


def _claims_of(identity: Identity, queue: WatchedQueue) -> list[Identity]:
    """Return the identities that the keys of a library's queue would have as unknown queues."""
    database, library, _ = identity
    if library == UNKNOWN:
        return []
    keys = queue.layout.signal, *(it.key for it in queue.layout.sources)
    return [(database, UNKNOWN, key) for key in keys if key is not None]


def _fits_better(read: ReplicaReader, found: WatchedQueue, known: WatchedQueue) -> bool:
    """Return whether another variant should replace that of a known queue."""
    has_more = found.count_now(read) > known.count_now(read)
    return has_more or known.is_doubtful or known.has_other_type(read)
