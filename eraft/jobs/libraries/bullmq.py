"""BullMQ and Bull, whose keys have ids. A worker's scripts mostly remove data, so are urgent."""

from __future__ import annotations

from typing import Any, ClassVar, Final

from eraft import limits
from eraft.jobs.declaration import Job, KeyPattern, Layout, Library, QueueId, Signs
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


class BullMQ(Library):
    """The prefix ends with a colon. It may have more of them, but the name has none."""

    name, relative = "bullmq", "bull"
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
            InSortedSet(State.SCHEDULED, base + b"delayed", job, score_per_s=1000 << 12),
            InSortedSet(State.FAILED, base + b"failed", job),
        )
        name = (queue.name or b"") if queue.prefix == b"bull:" else base[:-1]
        return Layout(name, sources, base + b"marker")

    def string_starts(self, queue: QueueId) -> list[bytes]:
        return [_base(queue)]

    def probe(self, read: Reader, queue: QueueId) -> Signs:
        base = _base(queue)
        # Workers set that key for 30 s once it has expired, so it can be missing for as long.
        is_alive = read.call(b"EXISTS", base + b"stalled-check")
        is_paused = read.call(b"HEXISTS", base + b"meta", b"paused")
        is_paused = is_paused or read.call(b"EXISTS", base + b"meta-paused")
        oldest = read.call(b"LRANGE", base + b"active", b"-%d" % limits.QUEUE_WORKERS, b"-1")
        unlocked = {it: 1 for it in oldest if not read.call(b"EXISTS", base + it + b":lock")}
        return Signs(is_alive=bool(is_alive), is_paused=bool(is_paused), abandoned=unlocked)

    def summary(self, element: bytes, body: Any) -> Job:
        return Job(element, body[0] or b"", b" ".join(filter(None, body[1:])))

    def urgency(self, writes: list[Command]) -> Urgency | None:
        """A worker schedules the next run of a repeating job before it begins the present one."""
        is_repeat = any(it[0] == b"HINCRBY" and b":repeat:" in it[1] for it in writes)
        if is_repeat:
            return Urgency.EXCHANGE
        return Urgency.COMMAND if _is_report(writes[0]) else None


def _is_report(write: Command) -> bool:
    """Return whether a running job tells its progress, or logs a line. An error would fail it.

    Any application may have such keys, so these writes rank no higher than other small commands.
    """
    name, key, *values = write
    if sum(map(len, write)) > limits.SMALL_WRITE_BYTES:
        return False
    if name == b"RPUSH":
        return key.endswith(b":logs") and key.count(b":") >= 3
    return name == b"HSET" and values[0] == b"progress" and key.count(b":") >= 2


class Bull(BullMQ):
    """The predecessor of BullMQ. It has no stream of events, and its workers block on the list."""

    name, relative = "bull", "bullmq"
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

    Its jobs may have moved on since it was matched, so all keys of a queue with a counter are read.
    """
    if read.call(b"EXISTS", base + b"stalled-check"):
        return True
    if read.call(b"TYPE", base + b"id") != b"string":
        return bool(read.call(b"HEXISTS", base + read.once(first_element, base + last), b"opts"))
    job_ids = (read.once(first_element, base + it) for it in _REVEALING)
    return any(_may_be_job(read, base + it) for it in job_ids if it)


def _may_be_job(read: Reader, key: bytes) -> bool:
    """An id can outlast the hash of its job. A worker that takes it stores only the time."""
    is_job = any(read.call(b"HEXISTS", key, it) for it in (b"opts", b"processedOn"))
    return is_job or not read.call(b"EXISTS", key)


def _base(queue: QueueId) -> bytes:
    return queue.prefix + (queue.name or b"") + b":"
