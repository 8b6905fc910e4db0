"""The declaration of the job library RQ.

The list and the sorted sets of a queue hold job ids, and each job is a hash, `rq:job:ID`. A
worker's requests also remove data, which alone gives them a high urgency. So `urgency` needs no
rule for them.
"""

from __future__ import annotations

import re
import zlib
from base64 import b64decode
from calendar import timegm
from collections.abc import Iterator
from typing import Any, Final

from eraft import limits
from eraft.jobs.declaration import (
    Job,
    KeyPattern,
    Layout,
    Library,
    QueueId,
    Signs,
    Stored,
    added_by,
    named,
)
from eraft.jobs.details import Details, count, exception_in, iso_time_ms
from eraft.jobs.reader import Command, Reader, expired, first_element, members, or_unknown, splits
from eraft.jobs.sources import InList, InSortedSet, State
from eraft.shardkv.urgency import Urgency

_ENQUEUING: Final = (b"SADD", b"HSET", b"EXPIRE", b"PERSIST", b"LPUSH", b"RPUSH")
_TRACEBACK_BYTES: Final = 64 * limits.KIB
"""A longer traceback is not decompressed to its end, so the error of its job stays unknown."""
_TOO_LONG: Final = b"(the traceback is too long to be shown)"


class RQ(Library):
    """The prefix ends with a colon."""

    name = "rq"
    patterns = (KeyPattern("set", b":queues"), KeyPattern("list", b":queue:", anywhere=True))
    strings = (b"",)
    """Every string with the prefix belongs to RQ."""

    def find(self, read: Reader, key: bytes) -> Iterator[QueueId]:
        # Recognize a queue by its own key too, because only a part of a large registry is read.
        for namespace, name in splits(key, b":queue:"):
            job = namespace + b":job:" + read.once(first_element, key)
            is_known = read.call(b"SISMEMBER", namespace + b":queues", key)
            if is_known or read.call(b"HGET", job, b"origin") == name:
                yield QueueId(self.name, namespace + b":", name)
                return
        if key.endswith(b":queues"):
            prefix = key.removesuffix(b"queues")
            for member in members(read, key, limits.QUEUES_REGISTERED):
                if member.startswith(prefix + b"queue:"):
                    yield QueueId(self.name, prefix, member.removeprefix(prefix + b"queue:"))

    def layout(self, queue: QueueId) -> Layout:
        def job(job_id: bytes) -> Command:
            return [b"HMGET", queue.prefix + b"job:" + job_id, b"description", b"status"]

        # A member of `wip`, the set of jobs in progress, begins with the job's id and a colon.
        def running(execution: bytes) -> Command:
            return job(execution.partition(b":")[0])

        sources = (
            InList(State.WAITING, _key(queue, b"queue"), job, pops_left=True),
            InSortedSet(State.ACTIVE, _key(queue, b"wip"), running),
            InSortedSet(State.SCHEDULED, _key(queue, b"scheduled"), job, score_per_s=1),
            InSortedSet(State.FAILED, _key(queue, b"failed"), job),
        )
        return Layout(named(queue.prefix, queue.name or b"", b"rq:"), sources)

    def probe(self, read: Reader, queue: QueueId) -> Signs:
        key = _key(queue, b"workers")
        is_paused = bool(read.call(b"EXISTS", queue.prefix + b"suspended"))
        # The hash of a dead worker expires: within 90 s if it was busy, and otherwise in minutes.
        states = [read.once(_state, it) for it in members(read, key, limits.QUEUE_WORKERS)]
        # A worker keeps a job in this list between its pop and its start. So a job that stays first
        # in it for long is abandoned. The samples measure that time: see `Held`.
        popped = first_element(read, _key(queue, b"queue") + b":intermediate")
        held = {popped: int(bool(popped)), **expired(read, _key(queue, b"wip"))}
        # Only some of so many workers were read. Trust the count only if all of those live.
        if (workers := read.call(b"SCARD", key)) > limits.QUEUE_WORKERS:
            return Signs(workers if all(states) else None, any(states), is_paused, abandoned=held)
        return Signs(sum(map(bool, states)), b"busy" in states, is_paused, abandoned=held)

    def enqueued_ms(self, read: Reader, queue: QueueId) -> float | None:
        job_id = read.call(b"LINDEX", _key(queue, b"queue"), b"0")
        utc = read.call(b"HGET", queue.prefix + b"job:" + job_id, b"enqueued_at")
        # The fraction of the second is dropped, so round up in order not to overstate the age.
        return 1000 * (timegm(tuple(map(int, re.findall(rb"\d+", utc)[:6]))) + 1)

    def summary(self, element: bytes, body: Any) -> Job:
        description = body[0]  # the arguments themselves are pickled and compressed
        return Job(element.partition(b":")[0], description.partition(b"(")[0], description)

    def detail_reads(self, job: Stored) -> list[Command]:
        job_id = job.element.partition(b":")[0] if job.source.state is State.ACTIVE else job.element
        results = job.key.removesuffix(b"job:" + job_id) + b"results:" + job_id
        times = b"created_at", b"enqueued_at", b"started_at", b"ended_at"
        return [
            [b"HMGET", job.key, *times, b"retries_left"],
            [b"XREVRANGE", results, b"+", b"-", b"COUNT", b"1"],
        ]

    def details(self, job: Stored, replies: list[Any]) -> Details:
        (created, enqueued, started, ended, retries_left), results = replies
        return Details(
            created_ms=iso_time_ms(created),
            enqueued_ms=iso_time_ms(enqueued),
            started_ms=iso_time_ms(started),
            ended_ms=iso_time_ms(ended),
            retries_left=count(retries_left),
            error=or_unknown(_error_in, results),
        )

    def enqueues(self, writes: list[Command]) -> bool:
        """A producer's transaction stores each job in a hash, and pushes its id."""
        stored = {it[1].partition(b"rq:job:")[2] for it in writes if it[0] == b"HSET"}
        pushed = {job_id for it in writes for job_id in added_by(it)}
        is_own = all(it[0] in _ENQUEUING and b"rq:" in it[1] for it in writes)
        return is_own and bool(pushed) and pushed == stored

    def urgency(self, writes: list[Command]) -> Urgency | None:
        """Rank a transaction that schedules a job as a push, although it has no push command."""
        name, key = writes[-1][:2]
        is_scheduled = name == b"ZADD" and b":scheduled:" in key
        has_job = any(it[0] == b"HSET" and b":job:" in it[1] and b"origin" in it for it in writes)
        return Urgency.PUSH if is_scheduled and has_job else None


def _error_in(results: list[Any]) -> bytes | None:
    """Return the error in the last result of a job. RQ stores a traceback as compressed text."""
    ((_, items),) = results
    fields = dict(zip(items[::2], items[1::2], strict=True))
    stored = fields[b"exc_string"]
    compressed = b64decode(stored[:_TRACEBACK_BYTES])
    decompressor = zlib.decompressobj()
    traceback = decompressor.decompress(compressed, _TRACEBACK_BYTES)
    if decompressor.eof:
        return exception_in(traceback)
    # A traceback that ends early without having reached the limit is damaged.
    is_cut = len(stored) > _TRACEBACK_BYTES or len(traceback) == _TRACEBACK_BYTES
    return _TOO_LONG if is_cut else None


def _key(queue: QueueId, kind: bytes) -> bytes:
    return b"%b%b:%b" % (queue.prefix, kind, queue.name or b"")


def _state(read: Reader, worker: bytes) -> bytes | None:
    state: bytes | None = read.call(b"HGET", worker, b"state")
    return state
