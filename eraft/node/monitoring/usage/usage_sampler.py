"""The samples of a node's usage. The work for each is bounded, whatever the node stores."""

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
"""In each sample while a database has no estimate, and one from then on: among many deleted rows,
a probe takes milliseconds."""
_DISK_SAMPLE_S: Final = 10.0
_DISK_SAMPLES: Final = 360
_DISK_MIN_SAMPLES: Final = 30
_FAR_S: Final = 365 * 86400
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
        rooms, third = [it for _, it in self._samples], len(self._samples) // 3
        first, middle, last = max(rooms[:third]), max(rooms[third:-third]), max(rooms[-third:])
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
        self._sizes_bytes: dict[int, int] = {}
        self._estimated_at: dict[int, int] = {}
        """By database: the index of its group's stored rows at the last estimate."""
        self._probes: Iterator[None] = iter(())
        self._disk = DiskTrend()

    def tick(self) -> None:
        """Take a sample after each one of the queues."""
        if (keys := self._queues.keys) is self._keys:
            return
        self._keys = keys
        databases = self._databases(Counter(it.database for it in keys if it.stuck_s is not None))
        reported, has_more = tuple(keys[: limits.KEYS_REPORTED]), self._queues.has_more_keys
        self.usage = Usage(reported, has_more, databases, self._measure_disk())

    def _databases(self, stuck: Counter[int]) -> tuple[Database, ...]:
        node = self._node
        clients = Counter(map(_database_of, node.service.clients.values()))
        keys = {it.database: it.keys for it in node.service.context.sizes.count() if it.keys}
        self._sizes_bytes = {it: size for it, size in self._sizes_bytes.items() if it in keys}
        probes = _FIRST_PROBES if len(self._sizes_bytes) < len(keys) else 1
        if len([*islice(self._probes, probes)]) < probes:
            self._probes = self._estimate([*keys])
        return tuple(
            Database(it, clients[it], stuck[it], keys.get(it), self._sizes_bytes.get(it))
            for it in sorted({*clients, *stuck, *keys})
        )

    def _estimate(self, databases: list[int]) -> Iterator[None]:
        for database in databases:
            bucket = BUCKET_OF[database]
            replicas = self._node.replicas.values()
            shards = (it.state_machine for it in replicas if isinstance(it, ShardReplica))
            if (shard := next((it for it in shards if it.ownership.served[bucket]), None)) is None:
                continue
            rows, index = shard.rows, shard.rows.stored_index()
            if database not in self._sizes_bytes or self._estimated_at[database] != index:
                self._estimated_at[database] = index
                size_bytes = yield from database_bytes.estimate(rows, bucket)
                self._sizes_bytes[database] = size_bytes

    def _measure_disk(self) -> Disk:
        node, space = self._node, self._node.disk_space
        log_bytes = 0 if node.quarantined else node.log.size_bytes
        stats = node.store.stats()
        data_bytes = sum(stats.get(it, 0) for it in ("files_bytes", "blob_files_bytes"))
        if (room_bytes := space.room_for_pushes(log_bytes)) is not None:
            self._disk.note(node.turn.now_s, room_bytes)
        return Disk(log_bytes, data_bytes, self._disk.full_in_s)
