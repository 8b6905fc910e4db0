"""The sampler of a node's job queues.

`Watch` ticks the sampler once a second. A *sample* runs in the background, in small steps between
which entries are applied. For each replica, it finds the queues (`GroupQueues`) and reads their
figures. It then publishes those of the groups that this node leads in `jobs` and `keys`, from where
they go into the node's report.

Followers take samples too, and a new replica learns queues and ages from the reports of others. So
a change of leader does not reset the age of a job.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator, Mapping
from functools import cache, partial
from heapq import nlargest
from math import inf
from typing import Final

from eraft import limits
from eraft.diagnosis.job_records import DeadList, JobQueue, Jobs
from eraft.diagnosis.usage_records import Queue
from eraft.jobs import libraries
from eraft.jobs.declaration import QueueId
from eraft.metaserver import watched_queues
from eraft.node.monitoring.queues import known_queues, view
from eraft.node.monitoring.queues.bursts import Bursts
from eraft.node.monitoring.queues.collections import Collections
from eraft.node.monitoring.queues.group_queues import GroupQueues
from eraft.node.monitoring.queues.replica_reader import Readers, ReplicaReader
from eraft.node.monitoring.queues.watched_queue import WatchedQueue
from eraft.node.node import Node
from eraft.node.shards.shard_replica import ShardReplica
from eraft.node.turn import Job

_REST_S: Final = 0.1
"""The min pause between two samples, when `hurry` begins one early."""
_LEARNS_S: Final = 60.0
"""How long a replica takes over reported queues and ages, after its start or after a move."""


class QueueSampler:
    """Finds and samples the queues of all replicas, and reports those of the groups led here."""

    def __init__(self, node: Node, reported: Callable[[], Mapping[int, Jobs]]) -> None:
        """`reported` returns the last queues of each node."""
        self.jobs = Jobs()
        self.keys: list[Queue] = []
        """The keys of these queues and the longest other ones, the stuck ones first."""
        self.has_more_keys = False
        self._searched: frozenset[int] = frozenset()
        """The groups whose queues in `jobs` come from a finished search: see `is_searched`."""
        self._node = node
        self._reported = reported
        self._groups: dict[int, tuple[GroupQueues, Collections]] = {}
        self._bursts: dict[int, Bursts] = {}
        self._due_s = 0.0
        self._rested_s = 0.0
        """From when on a sample may begin although it is not due."""
        node.observers.known_queues = self._known
        node.observers.queue_databases = self._databases

    def _databases(self) -> set[int]:
        return {database for it in self._reported().values() for database in it.databases}

    def _known(self) -> list[tuple[int, QueueId]]:
        """Return the queues that any node reports or a replica here knows, with their databases."""
        found = [(it.record.database, it.id) for it in view.merged(self._reported())]
        for group, _ in self._groups.values():
            known = group.queues.known()
            found += ((database, it.id) for (database, _, _), it in known if not it.is_doubtful)
        return found

    def searching(self) -> tuple[int, ...]:
        """Return the groups that are led here, and whose queues `jobs` may still lack."""
        shards = (it for it in self._node.replicas.values() if isinstance(it, ShardReplica))
        return tuple(it.gid for it in shards if it.leading and it.gid not in self._searched)

    def tick(self) -> None:
        """Look for bursts of due jobs, and begin a sample if one is due."""
        node = self._node
        for bursts in self._bursts.values():
            bursts.tick()
        led = [it for it in node.replicas.values() if isinstance(it, ShardReplica) and it.serving]
        refusal = next((it.refusal.why for it in led if it.refusal), "")
        self.jobs = self.jobs._replace(refusal=refusal[: limits.REPORT_TEXT_CHARS])
        if node.turn.now_s >= self._due_s:
            self._begin()

    def hurry(self) -> None:
        """Begin a sample early if a database of `cache-databases` needs one before it can evict."""
        led = self._node.service.batches.led
        is_awaited = any(it.awaits_search for shard in led for it in shard.sizes.sparing)
        if is_awaited and self._node.turn.now_s >= self._rested_s:
            self._begin()

    def _begin(self) -> None:
        # No other sample begins until `_schedule` sets these times again.
        self._due_s = self._rested_s = inf
        self._node.turn.start(Job(self._sample(), self._schedule))

    def _schedule(self, began_s: float) -> None:
        """Called when a sample ends.

        Plan the next one: the more queues, the longer the interval.
        """
        self._rested_s = self._node.turn.now_s + _REST_S
        count = sum(len(group.queues.watched) for group, _ in self._groups.values())
        interval_s = limits.USAGE_SAMPLE_S * max(count / limits.QUEUES_WATCHED, 1)
        # Ticks come once a second. Half a tick of slack keeps a sample from slipping to the next.
        self._due_s = began_s + interval_s - limits.LEADS_INTERVAL_S / 2

    def _sample(self) -> Generator[None, None, float]:
        """Sample all replicas, publish the results, and return when the sample began."""
        node = self._node
        began_s = self._node.turn.now_s
        self._follow_replicas()
        is_new = any(began_s - it.changed_s < _LEARNS_S for it, _ in self._groups.values())
        reported = view.merged(self._reported()) if is_new else []
        queues: list[JobQueue] = []
        keys: list[Queue] = []
        dead_lists: list[DeadList] = []
        databases: set[int] = set()
        searched: set[int] = set()
        omitted = 0
        has_more = False
        for gid, (group, collections) in self._groups.items():
            readers = self._readers(group)
            others = [it for it in reported if (it.node_id, it.record.gid) != (node.node_id, gid)]
            steps = self._read(gid, group, readers, others)
            index = self._note_rows(group)
            if index is not None and self._is_caught_up(gid, group):
                group.begin_search()
            while (replica := self._replica(gid, group)) is not None:
                # Take a step unless the rows are torn. `self` only marks the end of the steps.
                if not group.shard.rows.partial and next(steps, self) is self:
                    break
                yield
            if replica is None:
                continue
            if index is not None:
                self._search_caches(replica, group, index)
            if not (replica.serving or replica.following):
                for _, queue in group.queues.known():
                    queue.on_cut_off()
            if replica.serving:
                group.led_s = node.turn.now_s
            # A former leader goes on reporting for a while, which bridges the election.
            is_recent = node.turn.now_s - group.led_s < limits.QUEUE_REPORT_S
            if replica.serving or (replica.following and is_recent):
                records = self._records(gid, group)
                queues += (it for _, it in records)
                queues += self._moved_away(gid, group, readers)
                dead_lists += group.dead_lists.records()
                databases |= group.databases
                if group.is_searched:
                    searched.add(gid)
            if replica.serving:
                standalone = node.router.standalone
                keys += collections.describe(readers, standalone, records, node.turn.now_s)
                omitted += group.queues.count_omitted()
                has_more = has_more or collections.has_more
        self._publish(queues, omitted, keys, has_more)
        self._publish_dead(dead_lists)
        self.jobs = self.jobs._replace(databases=tuple(sorted(databases)))
        self._searched = frozenset(searched)
        return began_s

    def _note_rows(self, group: GroupQueues) -> int | None:
        """Return the index of the last entry whose keys a sample sees; None while the keys load."""
        rows = group.shard.rows
        if rows.key_index.cursor is not None:
            return None
        if rows.partial or not rows.matched_in_caches:
            return rows.stored_index()
        # Match the keys in the overlay too. A busy queue keeps its rows there for longer than a
        # cache can wait.
        rows.note_unwritten()
        return rows.applied()[0]

    def _search_caches(self, replica: ShardReplica, group: GroupQueues, index: int) -> None:
        """Let the databases of `cache-databases` search for queues up to the entry of a sample.

        Such a cache evicts only keys that its search has seen, so that it never evicts a job.
        """
        known = self._known() if replica.sizes.sparing else []
        for it in replica.sizes.sparing:
            sampled = [queue for database, queue in known if database == it.database]
            it.search(sampled, partial(self._queues_of, group, it.database), index)

    def _queues_of(self, group: GroupQueues, database: int, key: bytes) -> list[QueueId]:
        return libraries.queues_of(self._readers(group)(database), key)

    def _follow_replicas(self) -> None:
        """Create the state of new replicas, and drop that of replicas that are gone."""
        before, self._groups = self._groups, {}
        for gid, replica in self._node.replicas.items():
            if isinstance(replica, ShardReplica):
                if gid not in before or before[gid][0].shard is not replica.state_machine:
                    group = GroupQueues(replica.state_machine, self._node.turn.now_s)
                    before[gid] = group, Collections(group)
                    readers_at = partial(self._readers_at, group)
                    self._bursts[gid] = Bursts(replica, group.queues, readers_at)
                self._groups[gid] = before[gid]
        self._bursts = {gid: self._bursts[gid] for gid in self._groups}

    def _replica(self, gid: int, group: GroupQueues) -> ShardReplica | None:
        """Return the replica of a group, unless it has gone or has got other rows meanwhile."""
        it = self._node.replicas.get(gid)
        return it if isinstance(it, ShardReplica) and it.state_machine is group.shard else None

    def _is_caught_up(self, gid: int, group: GroupQueues) -> bool:
        """Return whether a replica leads, or has applied all that its leader has told it to."""
        replica = self._replica(gid, group)
        if replica is None:
            return False
        return replica.serving or (replica.following and replica.applied >= replica.raft.commit)

    def _readers(self, group: GroupQueues) -> Readers:
        return self._readers_at(group, self._node.turn.wall_ms)

    def _readers_at(self, group: GroupQueues, now_ms: int) -> Readers:
        node = self._node
        subscribers = self._node.service.context.subscriber_counts

        @cache
        def reader(database: int) -> ReplicaReader:
            number = database if node.router.standalone else None
            return ReplicaReader(group.shard, number, now_ms, subscribers, group.queues.keys_of)

        return reader

    @property
    def _named(self) -> watched_queues.Watched:
        return watched_queues.parse(self._node.authenticator.copy.watched_queues.encode())

    def _read(
        self, gid: int, group: GroupQueues, readers: Readers, reported: list[view.Row]
    ) -> Iterator[None]:
        """Sample the queues of a group, one in each step."""
        turn = self._node.turn
        rows = group.shard.rows
        assert rows.longest is not None, "a shard keeps that"
        rows.longest.prune()
        for row in reported:
            self._learn(group, readers(row.record.database), row)
        yield from group.find(readers, self._node.router.standalone, self._named, turn.now_s)
        for (database, _, _), watched in group.queues.watched.items():
            group.sample(readers(database), watched, turn.now_s)
            yield
        for row in reported:
            if row.record.gid == gid and (known := group.queues.get(row.identity)):
                known.inherit(row.record, turn.now_s)
        yield from group.dead_lists.sample(readers, self._node.router.standalone, turn.now_s)
        replica = self._replica(gid, group)
        if self._node.router.standalone and replica is not None and replica.serving:
            group.databases = yield from known_queues.databases_of(group.queues, readers)

    def _learn(self, group: GroupQueues, read: ReplicaReader, row: view.Row) -> None:
        """Add a queue that another replica reports.

        If the queue is in trouble there, it counts as in trouble here for `_LEARNS_S`. So it is
        watched until this replica has its own history of it.
        """
        record = row.record
        now_s = self._node.turn.now_s
        if record.is_named or not read.serves(row.layout.key):
            return
        # With an origin of None, `add` keeps the key by which this replica has found the queue.
        origin = None if row.identity in group.queues.watched else row.layout.key
        if record.stuck_s is not None or record.is_old:
            group.queues.add(read, row.id, origin, now_s, suspect_until_s=now_s + _LEARNS_S)
        elif origin is not None:
            group.queues.add(read, row.id, origin, now_s)

    def _moved_away(self, gid: int, group: GroupQueues, readers: Readers) -> Iterator[JobQueue]:
        """Yield the last records of queues that have just moved, for their new group to learn."""
        turn = self._node.turn
        if turn.now_s - group.changed_s < limits.QUEUE_REPORT_S:
            own = Jobs(tuple(it for it in self.jobs.queues if it.gid == gid))
            for row in view.merged({self._node.node_id: own}):
                record = row.record
                is_recent = turn.wall_ms - record.sampled_ms < 1000 * limits.QUEUE_REPORT_S
                if is_recent and not readers(record.database).serves(row.layout.key):
                    yield record

    def _records(self, gid: int, group: GroupQueues) -> list[tuple[WatchedQueue, JobQueue]]:
        """Return the queues that a group reports, each with its record.

        A doubtful queue is left out, unless it is named or a client is blocked on it.
        """
        found = []
        for (database, _, _), queue in group.queues.watched.items():
            name = group.queues.name_of(database, queue)
            if name or queue.figures.idle_workers or not queue.is_doubtful:
                place = gid, queue.index, queue.sampled_ms
                fields = *view.fields_of(queue.id), *place, bool(name), queue.max_age_s
                sample = queue.figures, queue.cohorts, queue.abandoned, queue.unprotected_workers
                found.append((queue, JobQueue(database, *fields, *sample)))
        return found

    def _publish(self, queues: list[JobQueue], omitted: int, keys: list[Queue], more: bool) -> None:
        queues.sort(key=_urgency, reverse=True)
        omitted += sum(it.figures.has_jobs for it in queues[limits.QUEUES_REPORTED :])
        self.jobs = Jobs(tuple(queues[: limits.QUEUES_REPORTED]), omitted, self.jobs.refusal)
        self.keys = sorted(keys, key=lambda it: (it.stuck_s is None, -it.length))
        self.has_more_keys = more or len(keys) > limits.KEYS_REPORTED

    def _publish_dead(self, found: list[DeadList]) -> None:
        """Report the longest dead lists whose names fit, and count the jobs of the others."""
        fitting = (it for it in found if len(it.origin) <= limits.QUEUE_NAME_BYTES)
        reported = nlargest(limits.DEAD_LISTS_REPORTED, fitting, key=lambda it: it.jobs)
        omitted = sum(it.jobs for it in found) - sum(it.jobs for it in reported)
        self.jobs = self.jobs._replace(dead_lists=tuple(reported), omitted_dead=omitted)


def _urgency(queue: JobQueue) -> tuple[bool, ...]:
    """Return the sort key by which queues compete for a place in the node's report."""
    return queue.is_named, queue.stuck_s is not None, queue.is_old, queue.figures.has_jobs
