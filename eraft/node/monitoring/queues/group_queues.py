"""The discovery of the job queues of one replica.

In each sample, `QueueSampler` calls `GroupQueues.find`. That collects candidate keys, asks the
declarations of the libraries which queues they reveal, and adds those to the `WatchList`. The
candidates are the keys that matched a library's pattern when they were stored or loaded, the
longest collections, the keys of blocking pops, and the names that an operator has given. If some
matches found no room, a scan looks for them again.

Followers watch the queues too, so that their history outlasts a leader.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from itertools import chain, islice
from math import inf
from typing import Final, TypeVar

from eraft import limits
from eraft.jobs import dead_jobs, libraries
from eraft.jobs.declaration import QueueId
from eraft.jobs.libraries import unknown
from eraft.jobs.reader import or_unknown
from eraft.metaserver.watched_queues import Watched
from eraft.node.monitoring.queues.group_dead_lists import GroupDeadLists
from eraft.node.monitoring.queues.key_scan import KeyScan
from eraft.node.monitoring.queues.replica_reader import Readers, ReplicaReader, split_row_key
from eraft.node.monitoring.queues.watch_list import Identity, WatchList
from eraft.node.monitoring.queues.watched_queue import WatchedQueue
from eraft.shardkv.shard_state_machine import ShardStateMachine
from eraft.shardkv.waits import Elements
from eraft.storage.rows import NAME_OFFSET

_T = TypeVar("_T")
_KINDS_TRIED: Final = 8
"""The max number of pairs of a library and a prefix that are tried for an operator's name."""
_SCAN_STEPS: Final = 4
"""The max number of scan steps in one sample. A step reads limits.KEYS_MATCHED rows."""
_FIRST_EXAMINED: Final = 8 * limits.KEYS_EXAMINED
"""The max number of matches from a replica's start that one sample examines."""


class GroupQueues:
    """Finds the queues of a replica, samples them, and forgets them."""

    def __init__(self, shard: ShardStateMachine, now_s: float) -> None:
        assert shard.rows.matched is not None, "a node's replicas have that"
        self._matched = shard.rows.matched
        """The keys that have matched a library's pattern when they were stored or loaded."""
        self.shard = shard
        self.changed_s = now_s
        """When the replica began, or its buckets changed last."""
        self._version = shard.ownership.version
        self.led_s = -inf
        """When the replica was the serving leader last."""
        self.databases: frozenset[int] = frozenset()
        """The databases that had a known queue in the last sample. Only a leader updates this."""
        self._scan = KeyScan(shard.rows, libraries.PATTERNS)
        self.queues = WatchList(self._scan.note_missed)
        self.dead_lists = GroupDeadLists(shard.rows, self.queues)
        self._offered: set[bytes] = set()
        """The row keys of the longest collections about which the libraries have been asked."""
        self._has_begun = False
        """Whether `begin_search` has taken the matches from the replica's start."""
        self._first = deque[bytes]()
        """Those of these matches about which the libraries have yet to be asked."""
        self._scanned = deque[bytes]()
        """The row keys that the scan has found, and the libraries have yet to be asked about."""
        self._round = deque[Identity]()
        """The omitted queues that are still to be sampled in this round. Each has one sample in a
        round."""
        self._row_keys: set[bytes] = set()
        """The row keys of all queues that were known when the round began."""

    @property
    def is_searched(self) -> bool:
        """Whether the matches from the replica's start have been examined."""
        return self._has_begun and not self._first

    def begin_search(self) -> None:
        """Take the matches from the replica's start, unless that is done. It must have its keys.

        They are kept apart from the matches of later writes, which never end on a busy node.
        """
        rows = self.shard.rows
        if self._has_begun or rows.partial:
            return
        self._has_begun = True
        # The rows that the replica has replayed from its log may not be stored yet.
        rows.note_unwritten()
        self._note_missed()
        self._first.extend(self._matched.take())

    def find(
        self, readers: Readers, standalone: bool, named: Watched, now_s: float
    ) -> Iterator[None]:
        """Bring the set of queues up to date, in steps between which entries may be applied."""
        rows = self.shard.rows
        if self._version != self.shard.ownership.version:
            self._version = self.shard.ownership.version
            self.changed_s = now_s
        self.queues.begin(named)
        for identity, queue in list(self.queues.watched.items()):
            database, _, _ = identity
            if self._is_over(readers(database), queue, now_s):
                self.queues.drop(identity)
        yield from self._sample_omitted(readers, now_s)
        self._note_missed()
        yield from self._find_missed()
        # A scanned key is kept until the watch list has room. It then comes before the matched
        # keys, because otherwise busy queues would always take that room.
        scanned = _take(self._scanned, min(self.queues.room, limits.KEYS_EXAMINED))
        first = _take(self._first, _FIRST_EXAMINED)
        matched = self._matched.take(limits.KEYS_EXAMINED)
        for row_key in dict.fromkeys((*scanned, *first, *matched, *self._longest())):
            database, key = split_row_key(row_key, standalone)
            read = readers(database)
            if read.serves(key) and not read.is_fenced(key):
                self.dead_lists.offer(row_key, standalone)
                self._add_all(read, key, now_s)
                yield
            elif self.shard.imports or read.is_fenced(key):
                # The key may become readable after a move or a restore, so keep it as a candidate.
                self._matched.note({row_key: rows.get(row_key)})
        for row_key, pop in self._awaited().items():
            database, key = split_row_key(row_key, standalone)
            read = readers(database)
            if not self._add_all(read, key, now_s):
                self.queues.add(read, unknown.popped(key, pop), key, now_s)
            yield
        yield from self._add_named(readers, standalone, now_s)
        if not self._round:
            yield from self._begin_round(readers)

    def sample(self, read: ReplicaReader, queue: WatchedQueue, now_s: float) -> None:
        """Read a queue, watched or not."""
        name = self.queues.name_of(read.database, queue)
        queue.max_age_s = self.queues.named[name] if name else limits.QUEUE_MAX_AGE_S
        queue.sample(read, now_s, self.shard.rows.applied()[0])

    def _sample_omitted(self, readers: Readers, now_s: float) -> Iterator[None]:
        """Sample the next omitted queues, and give each another chance to be watched."""
        for identity in _take(self._round, limits.KEYS_EXAMINED):
            if (queue := self.queues.omitted.get(identity)) is None:
                continue
            database, _, _ = identity
            read = readers(database)
            if self._is_over(read, queue, now_s):
                self.queues.drop(identity)
            else:
                self.sample(read, queue, now_s)
                self.queues.place(identity, queue)
            yield

    def _begin_round(self, readers: Readers) -> Iterator[None]:
        """Line the omitted queues up, and drop the counters of the queues that are forgotten."""
        self._round.extend(self.queues.omitted)
        self._row_keys = set()
        for number, ((database, _, _), queue) in enumerate(self.queues.known(), 1):
            keys = (queue.origin or queue.layout.key, *(it.key for it in queue.layout.sources))
            self._row_keys.update(map(readers(database).row_key, keys))
            if number % limits.QUEUES_WATCHED == 0:
                yield
        # The replica counts the elements that are added to each key that a sample has asked about.
        for row_key in self.shard.rows.arrivals.keys() - self._row_keys:
            del self.shard.rows.arrivals[row_key]

    def _note_missed(self) -> None:
        """Tell the scans if there is no room for matches, so that some may have been missed."""
        if self._matched.is_full:
            self._scan.note_missed()
        if self._matched.is_full_for(dead_jobs.PATTERN.text):
            self.dead_lists.scan.note_missed()

    def _find_missed(self) -> Iterator[None]:
        """Scan for missed keys, but only while the watch list has to omit queues."""
        for _ in range(_SCAN_STEPS):
            has_room = len(self._scanned) < limits.KEYS_EXAMINED
            if not (self.queues.is_crowded and self._scan.is_due and has_room):
                return
            self._scanned.extend(it for it in self._scan.step() if it not in self._row_keys)
            yield

    def _longest(self) -> list[bytes]:
        """Return the row keys of some of the longest collections that are not yet examined.

        Their matches could have been crowded out by those of many other keys.
        """
        known = self.shard.rows.longest.known if self.shard.rows.longest else {}
        new = [*islice((it for it in known if it not in self._offered), limits.KEYS_EXAMINED)]
        self._offered = known.keys() & self._offered.union(new)
        return new

    def _add_all(self, read: ReplicaReader, key: bytes, now_s: float) -> bool:
        """Add the queues that a key reveals, and return whether there are any."""
        queues = libraries.queues_of(read, key)
        for queue in queues:
            # Two libraries may use the same keys, as Bull and BullMQ do. The last one found stays.
            if relative := libraries.LIBRARIES[queue.library].relative:
                self.queues.drop((read.database, relative, libraries.layout_of(queue).name))
            self.queues.add(read, queue, key, now_s)
        return bool(queues)

    def _awaited(self) -> dict[bytes, list[bytes]]:
        """Return some row keys of the oldest and the newest blocking pops, each with a pop."""
        count = limits.KEYS_EXAMINED // 2
        found = dict[bytes, list[bytes]]()
        for tickets in islice(self.shard.tickets.of_fronts.values(), limits.KEYS_EXAMINED):
            ends = chain(islice(reversed(tickets.values()), count), islice(tickets.values(), count))
            for call in {it.call.encoded: it.call for it in ends}.values():
                if call.is_move and call.args[1] == call.args[2]:
                    continue  # it only waits for a value, such as a result of dramatiq
                for row_key, condition in call.conditions[: limits.KEYS_EXAMINED]:
                    key = row_key[NAME_OFFSET:]
                    is_pop = isinstance(condition, Elements) and not libraries.is_internal(key)
                    if is_pop and len(found) < limits.KEYS_EXAMINED:
                        found[row_key] = call.args
        return found

    def _add_named(self, readers: Readers, standalone: bool, now_s: float) -> Iterator[None]:
        """Add the queue for each name that an operator has given and that no known queue has.

        If no library has a queue of that name, the name is taken as the key of an unknown queue.
        """
        known = set()
        # The libraries and prefixes that are in use, as an ordered set of ids without a name.
        kinds = dict[tuple[int, QueueId], None]()
        for (database, library, _), it in self.queues.watched.items():
            if library != unknown.UNKNOWN:
                known.add(self.queues.name_of(database, it))
                kinds[database, it.id._replace(name=b"")] = None
        for database, name in sorted(self.queues.named.keys() - known):
            read = readers(database)
            if database and not standalone:
                continue
            alike = islice((it for number, it in kinds if number == database), _KINDS_TRIED)
            found = [*filter(None, (or_unknown(_with_name, read, it, name) for it in alike))]
            found = found or libraries.queues_of(read, name)
            as_key = self.queues.watched.get((database, unknown.UNKNOWN, name))
            if not found and (as_key is None or as_key.has_other_type(read)):
                found = [*filter(None, [or_unknown(unknown.named, read, name)])]
            for queue in found:
                self.queues.add(read, queue, None, now_s)
            yield

    def _is_over(self, read: ReplicaReader, queue: WatchedQueue, now_s: float) -> bool:
        """Return whether a queue has moved away, is no longer named, or was unused for long."""
        origin = queue.origin
        is_unused = now_s - queue.used_s > limits.QUEUE_KEPT_S
        # An unused queue stays as long as the key that has revealed it still does so.
        if is_unused and origin and queue.id in libraries.queues_of(read, origin):
            queue.used_s = now_s
            is_unused = False
        is_named = self.queues.name_of(read.database, queue)
        is_over = not is_named and (is_unused or origin is None)
        return is_over or not read.serves(queue.layout.key)


def _take(line: deque[_T], count: int) -> list[_T]:
    """Remove and return the first items, at most `count`."""
    return [line.popleft() for _ in range(min(len(line), count))]


def _with_name(read: ReplicaReader, kind: QueueId, name: bytes) -> QueueId | None:
    """Return the queue with a library's prefix and this name, if jobs wait in it.

    Such a queue may be missing among the members that were read from a large registry.
    """
    queue = kind._replace(name=name.removeprefix(kind.prefix))
    keys = libraries.layout_of(queue)
    is_own_key = keys.key == name  # any list would pass for a queue of such a library
    has_jobs = keys.name == name and not is_own_key and keys.sources[0].count(read)
    return queue if has_jobs else None
