"""The declaration of the job library arq.

A queue is a sorted set of job ids, scored by their due times. An id stays there until its job is
finished, so the one key holds scheduled, waiting and active jobs. The job itself is a pickled
string, `arq:job:ID`.
"""

from __future__ import annotations

from typing import Any, Final

from eraft import limits
from eraft.jobs.declaration import Job, KeyPattern, Layout, Library, QueueId, Signs, Stored
from eraft.jobs.details import Details, count, time_ms
from eraft.jobs.reader import Command, Reader
from eraft.jobs.sources import InSortedSet, State
from eraft.shardkv.urgency import Urgency

_JOB: Final = b"arq:job:"
_ATTEMPTS: Final = b"arq:retry:"


class Arq(Library):
    """The name of a queue is its key."""

    name = "arq"
    patterns = (KeyPattern("zset", b":queue", transient=True),)
    strings = (b"arq:",)

    def find(self, read: Reader, key: bytes) -> list[QueueId]:
        is_known = key == b"arq:queue" or read.call(b"EXISTS", key + b":health-check")
        if not is_known and read.call(b"TYPE", key) == b"zset":
            ends = (read.call(b"ZRANGE", key, it, it)[0] for it in (b"0", b"-1"))
            is_known = any(read.call(b"EXISTS", _JOB + it) for it in ends)  # old jobs expire
        return [QueueId(self.name, b"", key)] if is_known else []

    def layout(self, queue: QueueId) -> Layout:
        key = queue.name or b""
        return Layout(key, (InSortedSet(State.WAITING, key, lambda it: [b"MGET", _JOB + it]),))

    def probe(self, read: Reader, queue: QueueId) -> Signs:
        key = queue.name or b""
        now = b"%d" % read.now_ms
        due = read.call(b"ZCOUNT", key, b"-inf", now)
        counts = {State.SCHEDULED: read.call(b"ZCARD", key) - due}
        # Workers take the jobs in order, so those in progress are among the first ones.
        limit = b"LIMIT", b"0", b"%d" % limits.QUEUE_WORKERS
        first = read.call(b"ZRANGEBYSCORE", key, b"-inf", now, *limit)
        waiting = [it for it in first if not read.call(b"EXISTS", b"arq:in-progress:" + it)]
        active = len(first) - len(waiting)
        # If all jobs that were read are in progress and more are due, the number stays unknown.
        if waiting or due == active:
            counts[State.ACTIVE] = active
        due_ms = int(read.call(b"ZSCORE", key, waiting[0])) if waiting else read.now_ms
        counts[State.WAITING] = due - active
        return Signs(is_alive=active > 0, counts=counts, due_ms=due_ms)

    def summary(self, element: bytes, body: Any) -> Job:
        return Job(element, b"", body[0] or b"")

    def detail_reads(self, job: Stored) -> list[Command]:
        return [[b"ZSCORE", job.source.key, job.element], [b"GET", _ATTEMPTS + job.element]]

    def details(self, job: Stored, replies: list[Any]) -> Details:
        """The enqueue time and the error stay unknown, because arq stores them only pickled."""
        score, attempts = replies
        return Details(due_ms=time_ms(score), attempts=count(attempts))

    def urgency(self, writes: list[Command]) -> Urgency | None:
        """Rank a producer's transaction as a push, although it has no push command."""
        is_enqueued = [it[0] for it in writes] == [b"PSETEX", b"ZADD"]
        return Urgency.PUSH if is_enqueued and writes[0][1].startswith(_JOB) else None
