"""The single keys that a leader reports: those with waiting jobs, and the longest collections.

A job queue can consist of several keys, and a long list need not be a job queue. So these keys are
reported apart from the queues, as `usage_records.Queue`. `QueueSampler` has one `Collections` for
each group, and calls `describe` after each sample while it leads the group.
"""

from __future__ import annotations

from collections import defaultdict
from heapq import nlargest
from typing import Final, NamedTuple, TypeAlias

from eraft import limits
from eraft.diagnosis.job_records import JobQueue
from eraft.diagnosis.usage_records import Group, Queue, encode_name
from eraft.jobs import dead_jobs
from eraft.jobs.backlog import LastMinute
from eraft.jobs.reader import or_unknown
from eraft.jobs.sources import InGroup, State
from eraft.node.monitoring.queues.group_queues import GroupQueues
from eraft.node.monitoring.queues.replica_reader import Readers, split_row_key
from eraft.node.monitoring.queues.watched_queue import WatchedQueue
from eraft.shardkv.types.value_types import QUEUE_TYPES

_LENGTH: Final = {"list": b"LLEN", "zset": b"ZCARD", "stream": b"XLEN"}
Key: TypeAlias = tuple[int, bytes]
"""A database, and a key in it."""


class _Chosen(NamedTuple):
    """A key that is chosen for the report, with the figures that it takes from its job queue."""

    type: str
    idle_workers: int | None = None
    """None if the number is to be taken from the commands that are blocked on the key itself."""
    stuck_s: int | None = None
    groups: tuple[Group, ...] = ()


class Collections:
    """The keys of one group that are reported, with their trends."""

    def __init__(self, group: GroupQueues) -> None:
        assert group.shard.rows.longest is not None, "a shard keeps that"
        self.has_more = False
        """Whether there may be collections that are not reported."""
        self._shard = group.shard
        self._longest = group.shard.rows.longest
        self._trends: dict[Key, LastMinute] = {}

    def describe(
        self,
        readers: Readers,
        standalone: bool,
        queues: list[tuple[WatchedQueue, JobQueue]],
        now_s: float,
    ) -> list[Queue]:
        """Return the keys of these job queues, and the longest other ones."""
        chosen: dict[Key, _Chosen] = {}
        for queue, record in queues:
            _choose_keys(chosen, queue, record)
        of_jobs = {(it.database, key.key) for queue, it in queues for key in queue.layout.sources}
        chosen = self._longest_keys(readers, standalone, of_jobs) | chosen
        self._trends = {it: self._trends.get(it) or LastMinute() for it in chosen}
        found = []
        for (database, key), it in chosen.items():
            read = readers(database)
            length = or_unknown(read.call, _LENGTH[it.type], key)
            change = self._trends[database, key].change(now_s, length) or 0
            workers = read.blocked(key) if it.idle_workers is None else it.idle_workers
            if length is not None:
                name = encode_name(key)
                figures = length, change, workers, it.stuck_s, it.groups
                found.append(Queue(database, name, it.type, *figures))
        return found

    def _longest_keys(
        self, readers: Readers, standalone: bool, of_jobs: set[Key]
    ) -> dict[Key, _Chosen]:
        """Return the longest keys of each database and type.

        The keys of job queues, `of_jobs`, are ranked apart from the other keys.
        """
        classes = defaultdict(list)
        # The replica tracks its longest collections, each with its length and its type's number.
        for row_key, (items, number, _) in self._longest.known.items():
            database, key = split_row_key(row_key, standalone)
            if readers(database).serves(key) and not dead_jobs.is_own_key(key):
                kind = QUEUE_TYPES[number].name.decode()
                classes[database, kind, (database, key) in of_jobs].append((items, key))
        # While the key index is still being loaded, some keys have not been seen.
        is_loading = self._shard.rows.key_index.cursor is not None
        is_cut = any(len(it) > limits.LONGEST_SHOWN for it in classes.values())
        self.has_more = is_cut or is_loading or self._longest.crowded
        return {
            (database, key): _Chosen(kind)
            for (database, kind, _), those in classes.items()
            for _, key in nlargest(limits.LONGEST_SHOWN, those)
        }


def _choose_keys(chosen: dict[Key, _Chosen], queue: WatchedQueue, record: JobQueue) -> None:
    """Add the first key of a queue's waiting jobs, and each other one that has any."""
    figures = record.figures
    stuck_s = record.stuck_s
    for source, length in queue.lengths.items():
        key = (record.database, source.key)
        is_first = source.key == queue.layout.key
        if source.state is not State.WAITING or not (is_first or length):
            continue
        if isinstance(source, InGroup):
            numbers = length or 0, figures.active or 0, figures.idle_workers, stuck_s
            # Each consumer group is a queue of its own, but all of them share the stream's record.
            others = chosen[key].groups if key in chosen else ()
            groups = (*others, Group(encode_name(source.group), *numbers))[: limits.QUEUE_GROUPS]
            worst_s = max(filter(None, (it.stuck_s for it in groups)), default=None)
            chosen[key] = _Chosen(source.type, None, worst_s, groups)
        else:
            has_jobs = length or record.abandoned.jobs
            chosen[key] = _Chosen(source.type, figures.idle_workers, stuck_s if has_jobs else None)
