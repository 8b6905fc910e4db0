"""The declarations of the job libraries BullMQ and Bull.

The keys of a queue start with its *base*, such as `bull:NAME:`. Its lists and sorted sets hold job
ids, and each job is a hash. Most scripts of a worker also remove data. That alone gives them a high
urgency, so `urgency` needs no rule for them.
"""

from __future__ import annotations

from typing import Any, ClassVar, Final

from eraft import limits
from eraft.jobs.declaration import Job, KeyPattern, Layout, Library, QueueId, Signs, Stored
from eraft.jobs.details import Details, count, time_ms
from eraft.jobs.reader import Command, Reader, first_element
from eraft.jobs.sources import InList, InSortedSet, State
from eraft.shardkv.urgency import Urgency

_REVEALING: Final = (
    b"events",
    b"wait",
    b"marker",
    b"paused",
    b"prioritized",
    b"active",
    b"delayed",
    b"failed",
    b"completed",
    b"id",
)
"""The last parts of the keys that reveal a queue."""
_PROMOTED_AT_ONCE: Final = 1000
"""The max number of due jobs that each fetch and each completion of a worker promotes."""
_IDS_PER_READ: Final = 1000
"""The max number of job ids in one LRANGE. A `Reader` refuses a command with much more work."""
_SCORE_PER_MS: Final = 1 << 12
"""The low bits of a delayed job's score keep the order within a millisecond."""


class BullMQ(Library):
    """The prefix ends with a colon. It may have more of them, but the name has none."""

    name = "bullmq"
    relative = "bull"
    patterns: ClassVar[tuple[KeyPattern, ...]] = (
        KeyPattern("stream", b":events"),
        KeyPattern("list", b":wait"),
    )

    def find(self, read: Reader, key: bytes) -> list[QueueId]:
        base, _, last = key.rpartition(b":")
        prefix, colon, name = base.rpartition(b":")
        is_known = colon and last in _REVEALING and self._owns(read, base + b":", last)
        return [QueueId(self.name, prefix + colon, name)] if is_known else []

    def _owns(self, read: Reader, base: bytes, last: bytes) -> bool:
        """Return whether the key `base + last` belongs to a queue of this library."""
        # Bull has most of these keys too, so look for the fields and keys that only BullMQ writes.
        if any(read.call(b"HMGET", base + b"meta", b"opts.maxLenEvents", b"version")):
            return True
        is_newer = last == b"marker" or read.call(b"EXISTS", base + b"events")
        return bool(is_newer) and _is_used(read, base, last)

    def layout(self, queue: QueueId) -> Layout:
        base = _base(queue)

        def job(job_id: bytes) -> Command:
            return [b"HMGET", base + job_id, b"name", b"data", b"failedReason"]

        sources = (
            InList(State.WAITING, base + b"wait", job),
            InSortedSet(State.WAITING, base + b"prioritized", job),
            InList(State.WAITING, base + b"paused", job),  # before version 6
            InList(State.ACTIVE, base + b"active", job),
            InSortedSet(State.SCHEDULED, base + b"delayed", job, score_per_s=1000 * _SCORE_PER_MS),
            InSortedSet(State.FAILED, base + b"failed", job),
        )
        name = (queue.name or b"") if queue.prefix == b"bull:" else base[:-1]
        return Layout(name, sources, base + b"marker")

    def string_starts(self, queue: QueueId) -> list[bytes]:
        return [_base(queue)]

    def probe(self, read: Reader, queue: QueueId) -> Signs:
        base = _base(queue)
        # Workers set this key for 30 s, and renew it only after it has expired. So it can be
        # missing for 30 s although a worker lives.
        is_alive = read.call(b"EXISTS", base + b"stalled-check")
        is_paused = read.call(b"HEXISTS", base + b"meta", b"paused")
        is_paused = is_paused or read.call(b"EXISTS", base + b"meta-paused")
        oldest = read.call(b"LRANGE", base + b"active", b"-%d" % limits.QUEUE_WORKERS, b"-1")
        unlocked = {it: 1 for it in oldest if not read.call(b"EXISTS", _lock(base, it))}
        return Signs(is_alive=bool(is_alive), is_paused=bool(is_paused), abandoned=unlocked)

    def burst_probe(self, read: Reader, queue: QueueId) -> Command | None:
        # Find the last due job that one script would promote. Its ZSCORE is nil once it has left.
        delayed = _base(queue) + b"delayed"
        due_score = b"%d" % (read.now_ms * _SCORE_PER_MS)
        offset = b"%d" % (_PROMOTED_AT_ONCE - 1)
        last = read.call(b"ZRANGEBYSCORE", delayed, b"0", due_score, b"LIMIT", offset, b"1")
        return [b"ZSCORE", delayed, last[0]] if last else None

    def locks(self, read: Reader, queue: QueueId) -> list[bytes]:
        base = _base(queue)
        active = base + b"active"
        count = min(read.call(b"LLEN", active), limits.BURST_LOCKS)
        job_ids = []
        for first in range(-count, 0, _IDS_PER_READ):  # The oldest jobs are at the end.
            last = min(first + _IDS_PER_READ, 0) - 1
            job_ids += read.call(b"LRANGE", active, b"%d" % first, b"%d" % last)
        # An application's own keys can pass for a queue. But only a worker stores `processedOn`.
        oldest = job_ids[-limits.QUEUE_WORKERS :]
        has_worker = any(read.call(b"HEXISTS", base + it, b"processedOn") for it in oldest)
        return [_lock(base, it) for it in job_ids] if has_worker else []

    def summary(self, element: bytes, body: Any) -> Job:
        return Job(element, body[0] or b"", b" ".join(filter(None, body[1:])))

    def detail_reads(self, job: Stored) -> list[Command]:
        times = b"timestamp", b"processedOn", b"finishedOn"
        return [[b"HMGET", job.key, *times, b"attemptsMade", b"atm"]]

    def details(self, job: Stored, replies: list[Any]) -> Details:
        """Newer versions of BullMQ shorten the name of the field `attemptsMade` to `atm`."""
        ((created, started, ended, attempts_made, atm),) = replies
        _name, _data, failed_reason = job.body
        return Details(
            created_ms=time_ms(created),
            started_ms=time_ms(started),
            ended_ms=time_ms(ended),
            attempts=count(attempts_made or atm or 0),
            error=failed_reason,
        )

    def urgency(self, writes: list[Command]) -> Urgency | None:
        """Give a worker's writes for repeating jobs, progress and logs a rank of their own.

        A worker schedules the next run of a repeating job before it begins the present run. So a
        refusal of that write would keep it from working.
        """
        is_repeat = any(it[0] == b"HINCRBY" and b":repeat:" in it[1] for it in writes)
        if is_repeat:
            return Urgency.EXCHANGE
        return Urgency.COMMAND if _is_report(writes[0]) else None


def _is_report(write: Command) -> bool:
    """Return whether a running job reports its progress or logs a line with this write.

    A refusal of the write would fail the job. But any application may have such keys, so these
    writes rank no higher than other small commands.
    """
    name, key, *values = write
    if sum(map(len, write)) > limits.SMALL_WRITE_BYTES:
        return False
    # The key of a job has the form PREFIX:QUEUE:ID, and that of its log adds `:logs`.
    if name == b"RPUSH":
        return key.endswith(b":logs") and key.count(b":") >= 3
    return name == b"HSET" and values[0] == b"progress" and key.count(b":") >= 2


class Bull(BullMQ):
    """The predecessor of BullMQ. It has no stream of events, and its workers block on the list."""

    name = "bull"
    relative = "bullmq"
    patterns = (
        *(KeyPattern("list", it) for it in (b":active", b":paused")),
        *(KeyPattern("zset", it) for it in (b":delayed", b":failed", b":completed")),
    )
    anchors = (KeyPattern("string", b":id"),)

    def _owns(self, read: Reader, base: bytes, last: bytes) -> bool:
        return _is_used(read, base, last)

    def layout(self, queue: QueueId) -> Layout:
        return super().layout(queue)._replace(signal=None)


def _is_used(read: Reader, base: bytes, last: bytes) -> bool:
    """Return whether a key belongs to a queue with a worker or a job.

    Its jobs may have moved on since it was matched. So a queue that has the id counter
    `id` is judged by the first job in each of its keys.
    """
    if read.call(b"EXISTS", base + b"stalled-check"):
        return True
    if read.call(b"TYPE", base + b"id") != b"string":
        return bool(read.call(b"HEXISTS", base + read.once(first_element, base + last), b"opts"))
    job_ids = (read.once(first_element, base + it) for it in _REVEALING)
    return any(_may_be_job(read, base + it) for it in job_ids if it)


def _may_be_job(read: Reader, key: bytes) -> bool:
    """Return whether a key is the hash of a job, or could have been one.

    An id can outlast the hash of its job. A worker that takes such an id stores only `processedOn`.
    """
    is_job = any(read.call(b"HEXISTS", key, it) for it in (b"opts", b"processedOn"))
    return is_job or not read.call(b"EXISTS", key)


def _lock(base: bytes, job_id: bytes) -> bytes:
    return base + job_id + b":lock"


def _base(queue: QueueId) -> bytes:
    return queue.prefix + (queue.name or b"") + b":"
