"""The samples of a node's usage: its databases, its longest keys and its disk.

`Watch` ticks the sampler once a second, and sends its `usage` in the node's report. The work for
each sample is bounded, whatever the node stores.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Iterator
from itertools import islice
from operator import attrgetter
from typing import Final

from eraft import limits
from eraft.databases import BUCKET_OF
from eraft.diagnosis.usage_records import Database, Disk, Queue, Usage
from eraft.node.monitoring.queues.queue_sampler import QueueSampler
from eraft.node.monitoring.usage import database_bytes
from eraft.node.node import Node
from eraft.node.shards.shard_replica import ShardReplica

_FIRST_PROBES: Final = 4
"""The number of probes in each sample while a database has no estimate of its size. A probe is one
short scan of its rows. Later samples take only one, because among many deleted rows a probe takes
milliseconds."""
_DISK_SAMPLE_S: Final = 10.0
"""The interval between two samples of the disk's room."""
_DISK_SAMPLES: Final = 360
"""The number of those samples that are kept: one hour."""
_DISK_MIN_SAMPLES: Final = 30
"""The number of samples that a forecast needs: five minutes."""
_FAR_S: Final = 365 * 86400
"""A disk that lasts this long, or longer, gets no forecast."""
_database_of: Final = attrgetter("session.database")


class DiskTrend:
    """The room on a disk in the last hour, and the time until it is full."""

    def __init__(self) -> None:
        self.full_in_s: int | None = None
        """None in the first five minutes, and unless the room ends within a year."""
        self._samples: deque[tuple[float, int]] = deque(maxlen=_DISK_SAMPLES)

    def note(self, now_s: float, room_bytes: int) -> None:
        """Add the present room."""
        if self._samples and now_s - self._samples[-1][0] < _DISK_SAMPLE_S:
            return
        self._samples.append((now_s, room_bytes))
        if len(self._samples) < _DISK_MIN_SAMPLES:
            return
        # Compactions give room back in steps, so the best moments of three periods are compared.
        rooms = [it for _, it in self._samples]
        third = len(self._samples) // 3
        first = max(rooms[:third])
        middle = max(rooms[third:-third])
        last = max(rooms[-third:])
        # Take the smaller loss, so that a single jump causes no forecast.
        lost_bytes = min(first - middle, middle - last)
        period_s = (now_s - self._samples[0][0]) / 3
        left_s = max(room_bytes, 0) * period_s / lost_bytes if lost_bytes > 0 else _FAR_S
        self.full_in_s = int(left_s) if left_s < _FAR_S else None


class UsageSampler:
    """Samples the databases and the disk of a node."""

    def __init__(self, node: Node, queues: QueueSampler) -> None:
        self.usage = Usage((), False, (), Disk(0, 0, None))
        """The last sample."""
        self._node = node
        self._queues = queues
        self._keys: list[Queue] | None = None
        """The last `QueueSampler.keys` that was seen. Each of its samples makes a new list."""
        self._sizes_bytes: dict[int, int] = {}
        self._estimated_at: dict[int, int] = {}
        """By database: the index of its group's stored rows at the last estimate."""
        self._probes: Iterator[None] = iter(())
        self._disk = DiskTrend()

    def tick(self) -> None:
        """Take a sample if the queue sampler has finished one since the last call."""
        if (keys := self._queues.keys) is self._keys:
            return
        self._keys = keys
        databases = self._databases(Counter(it.database for it in keys if it.stuck_s is not None))
        reported = tuple(keys[: limits.KEYS_REPORTED])
        has_more = self._queues.has_more_keys
        self.usage = Usage(reported, has_more, databases, self._measure_disk())

    def _databases(self, stuck: Counter[int]) -> tuple[Database, ...]:
        node = self._node
        clients = Counter(map(_database_of, node.service.clients.values()))
        keys = {it.database: it.keys for it in node.service.context.sizes.count() if it.keys}
        self._sizes_bytes = {it: size for it, size in self._sizes_bytes.items() if it in keys}
        probes = _FIRST_PROBES if len(self._sizes_bytes) < len(keys) else 1
        # Advance the estimates by so many probes. Once they are finished, begin them again.
        if len([*islice(self._probes, probes)]) < probes:
            self._probes = self._estimate([*keys])
        return tuple(
            Database(it, clients[it], stuck[it], keys.get(it), self._sizes_bytes.get(it))
            for it in sorted({*clients, *stuck, *keys})
        )

    def _estimate(self, databases: list[int]) -> Iterator[None]:
        """Estimate the size of each database whose stored rows have changed, a probe per step."""
        for database in databases:
            bucket = BUCKET_OF[database]
            replicas = self._node.replicas.values()
            shards = (it.state_machine for it in replicas if isinstance(it, ShardReplica))
            if (shard := next((it for it in shards if it.ownership.served[bucket]), None)) is None:
                continue
            rows = shard.rows
            index = shard.rows.stored_index()
            if database not in self._sizes_bytes or self._estimated_at[database] != index:
                self._estimated_at[database] = index
                size_bytes = yield from database_bytes.estimate(rows, bucket)
                self._sizes_bytes[database] = size_bytes

    def _measure_disk(self) -> Disk:
        node = self._node
        space = self._node.disk_space
        log_bytes = 0 if node.quarantined else node.log.size_bytes
        stats = node.store.stats()
        data_bytes = sum(stats.get(it, 0) for it in ("files_bytes", "blob_files_bytes"))
        if (room_bytes := space.room_for_pushes(log_bytes)) is not None:
            self._disk.note(node.turn.now_s, room_bytes)
        return Disk(log_bytes, data_bytes, self._disk.full_in_s)
