"""The bounded set of the queues that a replica watches, and of those for which it has no room."""

from __future__ import annotations

from collections import Counter
from itertools import islice
from typing import NamedTuple, TypeAlias

from eraft import limits
from eraft.jobs import dead_jobs
from eraft.jobs.declaration import QueueId
from eraft.jobs.libraries.unknown import UNKNOWN
from eraft.metaserver.watched_queues import Watched
from eraft.node.monitoring.queues.replica_reader import Readers, ReplicaReader
from eraft.node.monitoring.queues.watched_queue import WatchedQueue

Identity: TypeAlias = tuple[int, str, bytes]
"""The database, the library and the shown name of a queue."""
_Priority: TypeAlias = tuple[bool, bool, bool, int]


class Omitted(NamedTuple):
    """A queue that is not watched."""

    id: QueueId
    origin: bytes | None
    has_jobs: bool


class WatchList:
    """At most limits.QUEUES_WATCHED queues.

    Named ones come first, then those with jobs, then those of known libraries. Among equals, the
    database with the most queues gives way, so that it cannot hide those of another one.
    """

    def __init__(self) -> None:
        self.watched: dict[Identity, WatchedQueue] = {}
        self.omitted: dict[Identity, Omitted] = {}
        """The one that was looked at last comes last."""
        self.named: Watched = {}
        self._counts = Counter[int]()
        self._last: Identity | None = None
        """The watched queue with the lowest priority, None if that has to be found."""

    def name_of(self, database: int, queue: WatchedQueue) -> tuple[int, bytes] | None:
        """Return the entry by which an operator has named a queue: by its name, or by its key."""
        names = (database, queue.layout.name), (database, queue.layout.key)
        return next((it for it in names if it in self.named), None)

    def keys_of(self, database: int, library: str, prefix: bytes) -> list[bytes]:
        """Return the first key of each watched queue that a library has with a prefix."""
        return [
            it.layout.key
            for identity, it in self.watched.items()
            if identity[:2] == (database, library) and it.id.prefix == prefix
        ]

    def ids_in(self, database: int) -> list[QueueId]:
        """Return the queues of a database, watched or not."""
        watched = [it.id for identity, it in self.watched.items() if identity[0] == database]
        return watched + [it.id for identity, it in self.omitted.items() if identity[0] == database]

    def count_omitted(self) -> int:
        """Return how many of the omitted queues had jobs when they were looked at."""
        return sum(it.has_jobs for it in self.omitted.values())

    def begin(self, readers: Readers, named: Watched, now_s: float) -> None:
        """Begin a sample, and give the next omitted queues another chance."""
        self.named, self._last = named, None
        for identity, it in list(islice(self.omitted.items(), limits.KEYS_EXAMINED)):
            self.omitted.pop(identity, None)
            self.add(readers(identity[0]), it.id, it.origin, now_s)

    def add(self, read: ReplicaReader, queue: QueueId, origin: bytes | None, now_s: float) -> None:
        """Watch a queue of this group if there is room, or a less important one to give up."""
        found = WatchedQueue(queue, origin, now_s)
        keys = found.layout
        if not read.serves(keys.key) or dead_jobs.is_own_key(keys.key):
            return
        identity = read.database, queue.library, keys.name
        known = self.watched.get(identity)
        if known and (known.id == queue or not _fits_better(read, found, known)):
            known.used_s, known.origin = now_s, origin or known.origin
            return
        found.peek(read)
        self.drop(identity)
        if max(len(keys.key), len(keys.name)) > limits.QUEUE_NAME_BYTES:
            if found.has_jobs and len(self.omitted) * len(keys.key) <= limits.QUEUES_OMITTED_BYTES:
                self._omit(identity, found)
        elif len(self.watched) < limits.QUEUES_WATCHED or self._make_room(identity, found):
            self.watched[identity], self._last = found, None
            self._counts[read.database] += 1
            self.omitted.pop(identity, None)
        else:
            self._omit(identity, found)

    def drop(self, identity: Identity) -> None:
        """Stop watching a queue, if it is watched."""
        if self.watched.pop(identity, None) is not None:
            self._counts[identity[0]] -= 1
            self._last = None

    def _priority(self, identity: Identity, queue: WatchedQueue, others: int) -> _Priority:
        is_named, is_known = bool(self.name_of(identity[0], queue)), identity[1] != UNKNOWN
        return is_named, queue.is_busy, is_known, -others

    def _priority_of_watched(self, identity: Identity) -> _Priority:
        return self._priority(identity, self.watched[identity], self._counts[identity[0]] - 1)

    def _make_room(self, identity: Identity, queue: WatchedQueue) -> bool:
        last = self._last = self._last or min(self.watched, key=self._priority_of_watched)
        others = self._counts[identity[0]] - (last[0] == identity[0])
        if self._priority(identity, queue, others) <= self._priority_of_watched(last):
            return False
        self._omit(last, self.watched[last])
        self.drop(last)
        return True

    def _omit(self, identity: Identity, queue: WatchedQueue) -> None:
        if not queue.is_doubtful:
            self.omitted[identity] = Omitted(queue.id, queue.origin, queue.has_jobs)
        if len(self.omitted) > limits.QUEUES_OMITTED:
            del self.omitted[next(iter(self.omitted))]


def _fits_better(read: ReplicaReader, found: WatchedQueue, known: WatchedQueue) -> bool:
    """Return whether another variant should replace that of a watched queue."""
    has_more = found.count_now(read) > known.count_now(read)
    return has_more or known.is_doubtful or known.has_other_type(read)
