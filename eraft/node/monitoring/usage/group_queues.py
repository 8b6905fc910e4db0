"""The queues of one replica. Followers watch them too, so their history outlasts an election."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from math import inf
from typing import Final

from eraft import databases, limits
from eraft._impl import row_codec as codec
from eraft.diagnosis.usage_records import Group, Queue, encode_name
from eraft.node.monitoring.usage import conventions
from eraft.node.monitoring.usage.watched_queue import WatchedQueue
from eraft.shardkv.errors import CommandError
from eraft.shardkv.shard_state_machine import ShardStateMachine
from eraft.shardkv.types.value_types import LIST, QUEUE_TYPES, SORTED_SET, STREAM, TreeType
from eraft.shardkv.waits import Elements, Entries
from eraft.storage import rows as layout

_LONG: Final = 1000
"""Among many lists, one without a worker can be stuck from this length on."""
_REMEMBERED: Final = 1024
"""So many keys are known to have had workers."""


class GroupQueues:
    """Watches the longest collections of a replica, and the keys on which workers wait."""

    def __init__(self, shard: ShardStateMachine) -> None:
        assert shard.rows.longest is not None, "a shard keeps that"
        self.shard = shard
        self.watched: dict[bytes, WatchedQueue] = {}
        """By the key of their rows."""
        self._rows = shard.rows
        self._longest = shard.rows.longest
        self._served: dict[bytes, None] = {}
        """The row keys that have had workers, the most recent last."""
        self._complete_since = inf
        """The applied index since which all queues are watched: any other one was empty then."""

    @property
    def has_more(self) -> bool:
        """Whether there may be queues that are not watched."""
        return self._longest.crowded or self._rows.key_index.cursor is not None

    def find_changed(self, now_s: float, *, is_current: bool) -> list[bytes]:
        """Bring the set of queues up to date; return those that have to be read.

        A replica that is not current is about to apply old entries, which are no growth.
        """
        self._longest.prune()
        known, before = self._longest.known, self.watched
        types = self._awaited() | {key: QUEUE_TYPES[it[1]] for key, it in known.items()}
        self.watched, changed = {}, []
        for row_key, queue_type in types.items():
            queue = before.get(row_key)
            if queue is None or queue.type is not queue_type:
                is_new = row_key in known and known[row_key][2] > self._complete_since
                queue = WatchedQueue(queue_type, now_s, is_new=is_new)
            self.watched[row_key] = queue
            if row_key not in known:
                queue.on_empty(now_s)
            elif queue.version != known[row_key][2]:
                changed.append(row_key)
        since = min(self._complete_since, self._rows.applied()[0])
        self._complete_since = since if is_current and not self.has_more else inf
        return changed

    def _awaited(self) -> dict[bytes, TreeType]:
        """Return some of the queues whose workers wait, with their types."""
        found = {}
        for row_key, lines in islice(self._rows.awaited.items(), limits.QUEUES_WATCHED):
            name, condition = row_key[layout.NAME_OFFSET :], next(iter(lines))
            queue = conventions.queue_of(name)
            if queue == name:
                is_pop = isinstance(condition, Elements)
                found[row_key] = QUEUE_TYPES[condition.type.number] if is_pop else STREAM
            elif queue is not None:
                found[codec.data_key(self._rows.data_prefix, queue)] = LIST
        for row_key in found:
            self._note_served(row_key)
        return found

    def _note_served(self, row_key: bytes) -> None:
        self._served.pop(row_key, None)
        self._served[row_key] = None
        if len(self._served) > _REMEMBERED:
            del self._served[next(iter(self._served))]

    def read(self, row_key: bytes, now_s: float) -> None:
        """Take a sample of a queue that `find_changed` has just returned."""
        version = self._longest.known[row_key][2]
        with suppress(CommandError):  # an unwritten row has another type, as the next sample sees
            if self.watched[row_key].read(self._rows, row_key, version, now_s):
                self._note_served(row_key)

    def lengths(self, standalone: bool, now_s: float) -> Iterator[tuple[int, bytes, int, bool]]:
        """Yield database, row key and length of the served queues, and whether they are stuck."""
        served = self.shard.ownership.served
        for row_key, queue in self.watched.items():
            bucket = layout.bucket_in(row_key)
            is_known = queue.version or row_key not in self._longest.known
            if served[bucket] and is_known and not conventions.is_signal(row_key):
                database = databases.BY_BUCKET.get(bucket, 0) if standalone else 0
                is_stuck = self._stuck_s(row_key, now_s) is not None
                yield database, row_key, queue.backlog.length, is_stuck

    def describe(self, row_key: bytes, standalone: bool, now_s: float) -> Queue:
        """Return a queue as it is shown."""
        queue, name, database = self.watched[row_key], row_key[layout.NAME_OFFSET :], 0
        if standalone:
            database, name = databases.split_key(name) or (0, name)
        groups = tuple(
            Group(
                encode_name(group_name),
                group.lag.length,
                group.pending,
                self._workers(row_key, group_name),
                group.lag.stuck_s(now_s, had_workers=True),
            )
            for group_name, group in queue.groups.items()
        )
        return Queue(
            database,
            encode_name(name),
            queue.type.name.decode(),
            queue.backlog.length,
            queue.backlog.per_minute(now_s),
            self._workers(row_key),
            self._stuck_s(row_key, now_s),
            groups,
        )

    def _workers(self, row_key: bytes, group: bytes | None = None) -> int:
        """Return the number of commands that wait at a queue, or only in one consumer group."""
        awaited = self._rows.awaited
        lines = [*awaited.get(row_key, {}).items()]
        if signal := conventions.signal_of(row_key[layout.NAME_OFFSET :]):
            lines += awaited.get(codec.data_key(self._rows.data_prefix, signal), {}).items()
        return sum(
            len(line)
            for condition, line in lines
            if group is None or (isinstance(condition, Entries) and condition.group == group)
        )

    def _stuck_s(self, row_key: bytes, now_s: float) -> int | None:
        """Return for how long a queue is stuck, None if it is not.

        Streams without groups are logs, and most sorted sets are indexes: these are meant to grow.
        So are short lists among many others, such as one for each user.
        """
        queue, had_workers = self.watched[row_key], row_key in self._served
        if queue.type is STREAM:
            times_s = (it.lag.stuck_s(now_s, had_workers=True) for it in queue.groups.values())
            return max(filter(None, times_s), default=None)
        if not had_workers:
            is_index = queue.type is SORTED_SET and not conventions.is_polled_queue(row_key)
            if is_index or (self._longest.crowded and queue.backlog.length < _LONG):
                return None
        return queue.backlog.stuck_s(now_s, had_workers=had_workers)
