"""The dead lists of one replica, which hold the jobs that eraft has set aside.

They are found by their own keys, independently of the watched queues. So dead jobs are reported
even if their queue is empty, gone, forgotten, or one of too many. `GroupQueues` owns a
`GroupDeadLists`, and offers it the keys that it examines. `QueueSampler` samples and reports the
lists.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from math import inf
from typing import Final

from eraft import limits
from eraft.diagnosis.job_records import DeadList
from eraft.jobs import dead_jobs, libraries
from eraft.jobs.dead_jobs import Recorded
from eraft.jobs.declaration import QueueId
from eraft.jobs.libraries import unknown
from eraft.jobs.reader import first_element, or_unknown
from eraft.node.monitoring.queues import view
from eraft.node.monitoring.queues.key_scan import KeyScan
from eraft.node.monitoring.queues.replica_reader import Readers, ReplicaReader, split_row_key
from eraft.node.monitoring.queues.watch_list import WatchList
from eraft.shardkv.tickets import dead_lists
from eraft.storage.replica_rows import ReplicaRows

_EXAMINED_AGAIN_S: Final = 30.0
"""The interval at which the reasons and the queue of a dead list are read again. A change of its
length has them read at once."""
_SCAN_STEPS: Final = 16
"""The max number of scan steps in one sample. A step reads limits.KEYS_MATCHED rows."""


@dataclass(slots=True)
class _Known:
    """A dead list, as its last sample had it."""

    database: int
    origin: bytes
    """The key from which its jobs were popped."""
    jobs: int = 0
    reasons: tuple[str, ...] = ()
    since_ms: int | None = None
    queue: QueueId | None = None
    examined_s: float = -inf
    sampled_ms: int = 0


class GroupDeadLists:
    """At most limits.DEAD_LISTS_KNOWN dead lists. A scan finds the others once there is room."""

    def __init__(self, rows: ReplicaRows, queues: WatchList) -> None:
        self.scan = KeyScan(rows, (dead_jobs.PATTERN,))
        self._queues = queues
        self._known: dict[bytes, _Known] = {}
        """The dead lists by their row keys."""

    def offer(self, row_key: bytes, standalone: bool) -> None:
        """Take the key of a row that may be a dead list."""
        database, key = split_row_key(row_key, standalone)
        if not key.startswith(dead_lists.DEAD):
            return
        if (origin := dead_lists.queue_of(key, standalone=standalone)) is None:
            return
        if row_key in self._known:
            self._known[row_key].examined_s = -inf
        elif len(self._known) < limits.DEAD_LISTS_KNOWN:
            self._known[row_key] = _Known(database, origin)
        else:
            self.scan.note_missed()

    def sample(self, readers: Readers, standalone: bool, now_s: float) -> Iterator[None]:
        """Read all dead lists, in steps between which entries may be applied."""
        yield from self._find_missed(standalone)
        for row_key, known in list(self._known.items()):
            read = readers(known.database)
            key = dead_lists.dead_key(known.origin, standalone=standalone)
            if read.is_fenced(key):
                continue  # a restore may leave the list as it is
            if not (jobs := or_unknown(read.call, b"LLEN", key)):
                del self._known[row_key]
            elif jobs != known.jobs or now_s - known.examined_s >= _EXAMINED_AGAIN_S:
                self._examine(read, known, standalone)
                known.jobs = jobs
                known.examined_s = now_s
            known.sampled_ms = read.now_ms
            yield

    def records(self) -> Iterator[DeadList]:
        """Yield the dead lists for the node's report."""
        for it in self._known.values():
            # A list has no queue until it is first examined.
            if it.queue is not None:
                place = it.database, *view.fields_of(it.queue), it.origin.decode("latin-1")
                yield DeadList(*place, it.sampled_ms, it.jobs, it.reasons, it.since_ms)

    def _examine(self, read: ReplicaReader, known: _Known, standalone: bool) -> None:
        """Read why and since when the jobs of a list are dead, and find their queue."""
        records = _some_records(read, dead_lists.reasons_key(known.origin, standalone=standalone))
        known.reasons = tuple(sorted({it.reason for it in records if it.reason}))
        known.since_ms = min((it.at_ms for it in records if it.at_ms), default=None)
        command = next((it.command for it in records if it.command), None)
        queue = self._queue_of(read, known.origin, standalone)
        known.queue = queue or unknown.refilled_by(known.origin, command)

    def _queue_of(self, read: ReplicaReader, origin: bytes, standalone: bool) -> QueueId | None:
        """Return the queue of a library to which a key belongs. The key itself may be gone."""
        # Most queues are ruled out by their names, which is cheaper than by their keys.
        alike = [it for it in self._queues.ids_in(read.database) if (it.name or b"") in origin]
        if queue := _owner(alike, origin, standalone):
            return queue
        return _owner(_revealed(read, origin, standalone), origin, standalone)

    def _find_missed(self, standalone: bool) -> Iterator[None]:
        """Look for the dead lists that were missed, while there is room for them."""
        for _ in range(_SCAN_STEPS):
            if len(self._known) >= limits.DEAD_LISTS_KNOWN or not self.scan.is_due:
                return
            for row_key in self.scan.step():
                self.offer(row_key, standalone)
            yield


def _some_records(read: ReplicaReader, key: bytes) -> list[Recorded]:
    """Return records without a look at their jobs, which may be too large for a sample."""
    reply = or_unknown(read.call, b"HSCAN", key, b"0", b"COUNT", b"%d" % limits.DEAD_RECORDS)
    return [Recorded.parse(it) for it in reply[1][1::2]] if reply else []


def _revealed(read: ReplicaReader, origin: bytes, standalone: bool) -> list[QueueId]:
    """Return the queues that a key would reveal if it still had a dead job."""
    job = or_unknown(first_element, read, dead_lists.dead_key(origin, standalone=standalone))
    return libraries.queues_of(read.with_first_element(origin, job) if job else read, origin)


def _owner(queues: list[QueueId], origin: bytes, standalone: bool) -> QueueId | None:
    """Return the first queue of a known library whose dead jobs include those of `origin`."""
    known = (it for it in queues if it.library != unknown.UNKNOWN)
    owners = (it for it in known if view.has_origin(libraries.layout_of(it), origin, standalone))
    return next(owners, None)
