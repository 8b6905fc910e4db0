"""The protection of workers' locks during a burst of due jobs.

While delayed jobs of BullMQ are due, each fetch and each completion first promotes a thousand of
them. The workers then wait for each other's scripts, and their renewals wait behind these. With
enough workers a lock would expire in eraft's own queue, and its job would run twice.

So for each second of a burst, the leader gives most of that second back to the locks of all jobs in
progress in its group. It logs `PEXPIREAT ... GT`, which can neither shorten a lock nor bring one
back, whatever its worker has done meanwhile. The locks still run down slowly, so the jobs of a dead
worker return even if a burst never ends.

`QueueSampler` owns a `Bursts` for each group, and ticks it once a second.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator
from typing import Final

from eraft import limits
from eraft.jobs.libraries import LIBRARIES
from eraft.jobs.reader import Command, or_unknown
from eraft.node.monitoring.queues.replica_reader import Readers, ReplicaReader
from eraft.node.monitoring.queues.watch_list import Identity, WatchList
from eraft.node.monitoring.queues.watched_queue import WatchedQueue
from eraft.node.shards.shard_base import NoReply
from eraft.node.shards.shard_replica import ShardReplica
from eraft.node.turn import Job

_READS_PER_TURN: Final = 256
"""The max number of reads in one turn. They take about 3 ms."""


class Bursts:
    """Notices the bursts of one group, and extends its locks while this replica leads."""

    def __init__(
        self, shard: ShardReplica, queues: WatchList, readers_at: Callable[[int], Readers]
    ) -> None:
        """`readers_at` returns the readers of the replica for a time in ms."""
        self._shard = shard
        self._queues = queues
        self._readers_at = readers_at
        self._probes: list[tuple[int, Command]] = []
        """The reads of `Library.burst_probe` from the last look, each with its database."""
        self._looked_s = shard.turn.now_s
        self._script_runs = shard.scripts.runs
        self._is_looking = False
        self._extensions = NoReply(0, shard.turn.now_s)
        """The waiter for the last extension of a lock. No look begins until that is answered,
        because a look has to read the extended expiry times."""

    def tick(self) -> None:
        """Begin a look at the queues, unless no script has run since the last one."""
        shard = self._shard
        if self._is_looking or self._extensions.waiting:
            return
        if shard.serving and shard.scripts.runs != self._script_runs:
            self._script_runs = shard.scripts.runs
            self._is_looking = True
            shard.turn.start(Job(self._in_slices(self._look()), self._on_looked))
        # No script has run or this replica does not lead, so there is no burst. But keep the probes
        # while a long command holds the scripts up.
        elif not (shard.serving and shard.has_long_work):
            self._probes = []

    def _on_looked(self, _: None) -> None:
        self._is_looking = False

    def _in_slices(self, reads: Iterator[None]) -> Generator[None, None, None]:
        """Advance `reads` by a slice in each turn, except while a command has torn the rows."""
        shard = self._shard
        rows = shard.rows
        while shard.serving and not shard.has_given_up(rows):
            if not rows.partial:
                for _ in range(_READS_PER_TURN):
                    # `self` only marks the end of the iterator.
                    if next(reads, self) is self:
                        return
            yield

    def _look(self) -> Iterator[None]:
        """Extend the locks if there was a burst since the last look. Yield after each read."""
        shard = self._shard
        readers = self._readers_at(shard.now_ms)
        elapsed_s = min(shard.turn.now_s - self._looked_s, limits.BURST_GAP_S)
        self._looked_s = shard.turn.now_s
        # Each probe asks for a due job that was a thousand places from the front at the last look.
        # If that job has left the schedule, there was a burst.
        was_burst = any(or_unknown(_is_nil, readers(it), probe) for it, probe in self._probes)
        self._probes = []
        for (database, library, _), queue in self._candidates():
            if probe := or_unknown(LIBRARIES[library].burst_probe, readers(database), queue.id):
                self._probes.append((database, probe))
            yield
        if was_burst:
            yield from self._extend_locks(readers, int(1000 * elapsed_s * limits.BURST_LOCK_SHARE))

    def _candidates(self) -> list[tuple[Identity, WatchedQueue]]:
        """Return the queues that may have a burst. The omitted ones can be thousands."""
        omitted = self._queues.omitted.items()
        return [*self._queues.watched.items(), *(it for it in omitted if it[1].figures.scheduled)]

    def _extend_locks(self, readers: Readers, extension_ms: int) -> Iterator[None]:
        """Extend the locks of all queues: their workers wait for the same scripts."""
        shard = self._shard
        # A lock that is extended twice would never expire. A queue can list a job twice, and can
        # itself be known by several names.
        seen: set[bytes] = set()
        for (database, library, _), queue in [*self._queues.known()]:
            read = readers(database)
            for lock in or_unknown(LIBRARIES[library].locks, read, queue.id) or ():
                stored_key = read.stored_key(lock)
                if stored_key in seen:
                    continue
                seen.add(stored_key)
                expiry_ms = or_unknown(read.call, b"PEXPIRETIME", lock) or 0
                # Skip a lock that is gone, and all locks while the batch or the disks are too full.
                if expiry_ms > 0 and not (shard.batch_overfull or shard.refusal_of_all):
                    self._extend(stored_key, expiry_ms + extension_ms)
                yield
            yield

    def _extend(self, stored_key: bytes, expiry_ms: int) -> None:
        self._extensions = NoReply(1, self._shard.turn.now_s)
        self._shard.add([b"PEXPIREAT", stored_key, b"%d" % expiry_ms, b"GT"], self._extensions)


def _is_nil(read: ReplicaReader, probe: Command) -> bool:
    return read.call(*probe) is None
