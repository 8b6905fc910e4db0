"""The job queues of one replica. Followers watch them too, so their history outlasts a leader."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain, islice
from math import inf
from typing import Final

from eraft import limits
from eraft.jobs import dead_jobs, libraries
from eraft.jobs.declaration import QueueId
from eraft.jobs.libraries import unknown
from eraft.jobs.reader import or_unknown
from eraft.metaserver.watched_queues import Watched
from eraft.node.monitoring.queues.group_dead_lists import GroupDeadLists
from eraft.node.monitoring.queues.replica_reader import Readers, ReplicaReader, split_row_key
from eraft.node.monitoring.queues.watch_list import WatchList
from eraft.shardkv.shard_state_machine import ShardStateMachine
from eraft.shardkv.waits import Elements
from eraft.storage.rows import NAME_OFFSET

_KINDS_TRIED: Final = 8
"""So many prefixes of libraries are tried for a name."""


class GroupQueues:
    """Finds the queues of a replica, and forgets them."""

    def __init__(self, shard: ShardStateMachine, now_s: float) -> None:
        self.shard = shard
        self.changed_s = now_s
        """When the replica began, or its buckets changed last."""
        self._version = shard.ownership.version
        self.led_s = -inf
        """When the replica was the serving leader last."""
        self.queues = WatchList()
        self.dead_lists = GroupDeadLists(shard.rows, self.queues)
        self._offered: set[bytes] = set()
        """Those of the longest collections that the libraries have been asked about."""

    def find(
        self, readers: Readers, standalone: bool, named: Watched, now_s: float
    ) -> Iterator[None]:
        """Bring the set of queues up to date, in steps between which entries may be applied."""
        rows = self.shard.rows
        assert rows.matched is not None, "a node's replicas have that"
        if self._version != self.shard.ownership.version:
            self._version, self.changed_s = self.shard.ownership.version, now_s
        self.queues.begin(readers, named, now_s)
        self._forget(readers, now_s)
        if rows.matched.is_full_for(dead_jobs.PATTERN.text):
            self.dead_lists.note_missed()
        for row_key in dict.fromkeys((*rows.matched.take(limits.KEYS_EXAMINED), *self._longest())):
            database, key = split_row_key(row_key, standalone)
            read = readers(database)
            if read.serves(key) and not read.is_fenced(key):
                self.dead_lists.offer(row_key, standalone)
                self._add_all(read, key, now_s)
                yield
            elif self.shard.imports or read.is_fenced(key):  # it may become readable here
                rows.matched.note({row_key: rows.get(row_key)})
        for row_key, pop in self._awaited().items():
            database, key = split_row_key(row_key, standalone)
            read = readers(database)
            if not self._add_all(read, key, now_s):
                self.queues.add(read, unknown.popped(key, pop), key, now_s)
            yield
        yield from self._add_named(readers, standalone, now_s)
        self._drop_claimed(readers)

    def _longest(self) -> list[bytes]:
        """Return some new ones of the longest collections, which many other matches could hide."""
        known = self.shard.rows.longest.known if self.shard.rows.longest else {}
        new = [*islice((it for it in known if it not in self._offered), limits.KEYS_EXAMINED)]
        self._offered = known.keys() & self._offered.union(new)
        return new

    def _add_all(self, read: ReplicaReader, key: bytes, now_s: float) -> bool:
        queues = libraries.queues_of(read, key)
        for queue in queues:
            if relative := libraries.LIBRARIES[queue.library].relative:
                self.queues.drop((read.database, relative, libraries.layout_of(queue).name))
            self.queues.add(read, queue, key, now_s)
        return bool(queues)

    def _awaited(self) -> dict[bytes, list[bytes]]:
        """Return some row keys of the oldest and the newest blocking pops, each with a pop."""
        count, found = limits.KEYS_EXAMINED // 2, dict[bytes, list[bytes]]()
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
        """Find the queue of each name that has none. Without another one, that is its key."""
        known, kinds = set(), dict[tuple[int, QueueId], None]()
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

    def _forget(self, readers: Readers, now_s: float) -> None:
        """Drop the queues that have moved away, are no longer named, or were unused for long."""
        for identity, queue in list(self.queues.watched.items()):
            read, origin = readers(identity[0]), queue.origin
            is_unused = now_s - queue.used_s > limits.QUEUE_KEPT_S
            if is_unused and origin and queue.id in libraries.queues_of(read, origin):
                queue.used_s, is_unused = now_s, False
            is_named = self.queues.name_of(identity[0], queue)
            is_over = not is_named and (is_unused or origin is None)
            if is_over or not read.serves(queue.layout.key):
                self.queues.drop(identity)

    def _drop_claimed(self, readers: Readers) -> None:
        """Drop the unknown queues whose keys are a library's, and all unused counters."""
        claimed = {
            (database, key)
            for (database, library, _), queue in self.queues.watched.items()
            if library != unknown.UNKNOWN
            for key in (queue.layout.signal, *(it.key for it in queue.layout.sources))
        }
        for database, key in claimed:
            self.queues.drop((database, unknown.UNKNOWN, key or b""))
        counted = {
            readers(database).row_key(source.key)
            for (database, _, _), queue in self.queues.watched.items()
            for source in queue.layout.sources
        }
        for row_key in self.shard.rows.arrivals.keys() - counted:
            del self.shard.rows.arrivals[row_key]


def _with_name(read: ReplicaReader, kind: QueueId, name: bytes) -> QueueId | None:
    """Return the queue with a library's prefix and this name, if jobs wait in it.

    Such a queue may be missing among the members that were read from a large registry.
    """
    queue = kind._replace(name=name.removeprefix(kind.prefix))
    keys = libraries.layout_of(queue)
    is_own_key = keys.key == name  # any list would pass for a queue of such a library
    has_jobs = keys.name == name and not is_own_key and keys.sources[0].count(read)
    return queue if has_jobs else None
