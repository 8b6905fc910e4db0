"""The declaration of the job library huey.

huey pickles its jobs by default, so eraft cannot tell a retry from a new job.

With `acks=True`, a consumer moves each job into a hash, under a new id that huey calls a receipt.
The receipt is in the sorted set of leases while the job runs. Once the lease has ended, huey moves
the receipt to its dead-letter queue, where it stays until an operator requeues the job.
"""

from __future__ import annotations

import zlib
from dataclasses import dataclass
from typing import Any, Final

from eraft.jobs.declaration import Job, KeyPattern, Layout, Library, QueueId, Signs, Stored, parsed
from eraft.jobs.details import Details, count, time_ms
from eraft.jobs.reader import Command, Held, Reader, Unreadable, first_element, or_unknown
from eraft.jobs.sources import InList, InSortedSet, State
from eraft.shardkv.urgency import Urgency

_QUEUE: Final = b"huey.redis."
_SCHEDULE: Final = b"huey.schedule."
_LEASES: Final = b"huey.leases."
"""The scores are the ends of the leases, in microseconds."""
_DEAD_LETTERS: Final = b"huey.dlq."
_LEASED_JOBS: Final = b"huey.lease_items."
_WAKE: Final = b"huey.wake."
"""With `acks=True`, each push adds a member to this sorted set, and idle consumers block on it."""
_TYPES: Final = ("list", "zset")
_MARKS: Final = (b"huey.registry", b'{"__huey__": "message"')
"""A job has one of these near its start: the first if it is pickled, the second as JSON."""
_START_BYTES: Final = 64
_COMPRESSED: Final = (b"\x1f\x8b", b"x")
"""The first bytes of a job that is compressed with gzip or with zlib."""
_GZIP_OR_ZLIB: Final = 32 + zlib.MAX_WBITS


@dataclass(frozen=True, slots=True)
class _Receipts(InSortedSet):
    """The leases or the dead letters of a queue."""

    queue_name: bytes = b""

    def count(self, read: Reader) -> int:
        if not read.once(_has_acks, self.queue_name):
            raise Unreadable("without acknowledgements, huey stores no such jobs")
        return InSortedSet.count(self, read)


class Huey(Library):
    """The variant of a queue is its type: with priorities it is a sorted set."""

    name = "huey"
    patterns = tuple(KeyPattern(it, b"huey.", anywhere=True) for it in _TYPES)
    collections = (b"huey.",)
    lists_active = False
    schedule_starts = (_SCHEDULE,)

    def find(self, read: Reader, key: bytes) -> list[QueueId]:
        if not key.startswith((_QUEUE, _SCHEDULE, _LEASES, _DEAD_LETTERS, _WAKE)):
            return []
        name = key.split(b".", 2)[2]
        is_sorted = read.call(b"TYPE", _QUEUE + name) == b"zset"
        return [QueueId(self.name, b"", name, b"zset" if is_sorted else b"")]

    def layout(self, queue: QueueId) -> Layout:
        name = queue.name or b""
        kind = InSortedSet if queue.variant else InList

        def job(receipt: bytes) -> Command:
            return [b"HMGET", _LEASED_JOBS + name, receipt]

        sources = (
            kind(State.WAITING, _QUEUE + name),
            InSortedSet(State.SCHEDULED, _SCHEDULE + name),
            _Receipts(State.ACTIVE, _LEASES + name, job, queue_name=name),
            _Receipts(State.FAILED, _DEAD_LETTERS + name, job, queue_name=name),
        )
        return Layout(name, sources, _WAKE + name)

    def probe(self, read: Reader, queue: QueueId) -> Signs:
        """Count ended leases as abandoned jobs: a live consumer would have moved them."""
        name = queue.name or b""
        if not or_unknown(read.once, _has_acks, name):
            return Signs()
        leases = _LEASES + name
        ended = read.call(b"ZCOUNT", leases, b"-inf", b"%d" % (read.now_ms * 1000))
        abandoned: Held = {first_element(read, leases): ended} if ended else {}
        is_alive = read.call(b"ZCARD", leases) > ended
        # With acknowledgements, no consumer keeps its jobs only in memory.
        return Signs(is_alive=is_alive, abandoned=abandoned, unprotected_workers=0)

    def summary(self, element: bytes, body: Any) -> Job:
        """The id of a leased or dead job is its receipt, by which huey can requeue it."""
        return Job(element, b"", body[0] or b"") if body else Job(b"", b"", element)

    def detail_reads(self, job: Stored) -> list[Command]:
        is_failed = job.source.state is State.FAILED
        return [[b"ZSCORE", job.source.key, job.element]] if is_failed else []

    def details(self, job: Stored, replies: list[Any]) -> Details:
        """A dead letter's score is the end of its lease. Only a job in JSON shows its retries."""
        message = job.body[0] if job.body else job.element
        return Details(
            ended_ms=time_ms(replies[0], per_s=1e6) if replies else None,
            retries_left=count(or_unknown(lambda: parsed(message)["value"]["retries"])),
        )

    def is_job(self, element: bytes) -> bool:
        if element.startswith(_COMPRESSED):
            element = zlib.decompressobj(_GZIP_OR_ZLIB).decompress(element, _START_BYTES)
        return any(it in element[:_START_BYTES] for it in _MARKS)

    def enqueues(self, writes: list[Command]) -> bool:
        return super().enqueues([it for it in writes if not _is_wake_up(it)])

    def urgency(self, writes: list[Command]) -> Urgency | None:
        """Rank the writes to the schedule and the leases as a worker's, and a push as a push.

        A worker writes to the schedule when it has popped a job before its time. With priorities, a
        push is a transaction of two ZADDs. Without this rule it would outrank the results of
        running jobs.
        """
        if all(it[1].startswith((_SCHEDULE, _LEASES)) for it in writes):
            return Urgency.EXCHANGE
        return Urgency.PUSH if writes[0][1].startswith(_QUEUE) and _is_wake_up(writes[-1]) else None


def _has_acks(read: Reader, name: bytes) -> bool:
    """Return whether a queue has a sign of `acks=True`: a stored job, or a consumer that waits."""
    has_keys = any(read.call(b"EXISTS", it + name) for it in (_LEASES, _DEAD_LETTERS, _WAKE))
    return has_keys or read.blocked(_WAKE + name) > 0


def _is_wake_up(write: Command) -> bool:
    """Return whether a write wakes idle consumers. Its key may start with a database's tag."""
    return write[0] == b"ZADD" and _WAKE in write[1] and write[2:] == [b"0", b"1"]
