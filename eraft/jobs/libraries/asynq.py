"""The declaration of the job library Asynq.

The lists and sorted sets of a queue, `asynq:{NAME}:STATE`, hold task ids. Each task has a hash with
its message. Messages are Protocol Buffers, and are shown as bytes.
"""

from __future__ import annotations

import re
from typing import Any, Final

from eraft import limits
from eraft.jobs import protobuf
from eraft.jobs.declaration import Job, KeyPattern, Layout, Library, QueueId, Signs, Stored, counter
from eraft.jobs.details import Details, count, time_ms
from eraft.jobs.reader import Command, Reader, expired, members, or_unknown
from eraft.jobs.sources import InList, InSortedSet, State
from eraft.shardkv.urgency import Urgency

_QUEUES: Final = b"asynq:queues"
_KEY: Final = re.compile(rb"asynq:\{(.*)\}:(?:pending|active|scheduled|retry)", re.DOTALL)
_FIRST_FIELD: Final = b"\x0a"
"""The tag of a string that is the first field of a message. A byte with its length follows."""
_SHORT_BYTES: Final = 128
"""A length below this takes a single byte in Protocol Buffers. Longer names are not decoded."""

# The numbers of some fields in Asynq's `TaskMessage`.
_RETRIED: Final = 6
_ERROR_MSG: Final = 7
_LAST_FAILED_AT: Final = 11
_COMPLETED_AT: Final = 13


class Asynq(Library):
    """There is no prefix. In cluster mode, the registries may be in another group than a queue."""

    name = "asynq"
    patterns = (KeyPattern("set", _QUEUES), KeyPattern("list", b"}:pending", transient=True))
    strings = (b"asynq:",)

    def find(self, read: Reader, key: bytes) -> list[QueueId]:
        if key == _QUEUES:
            names = members(read, key, limits.QUEUES_REGISTERED)
        else:
            names = [match[1]] if (match := _KEY.fullmatch(key)) else []
        return [QueueId(self.name, b"", it) for it in names]

    def layout(self, queue: QueueId) -> Layout:
        base = _base(queue)

        def job(job_id: bytes) -> Command:
            return [b"HMGET", base + b"t:" + job_id, b"msg"]

        sources = (
            InList(State.WAITING, base + b"pending", job),
            InList(State.ACTIVE, base + b"active", job),
            InSortedSet(State.SCHEDULED, base + b"scheduled", job, score_per_s=1),
            InSortedSet(State.SCHEDULED, base + b"retry", job, score_per_s=1),
            InSortedSet(State.FAILED, base + b"archived", job),
        )
        return Layout(queue.name or b"", sources)

    def probe(self, read: Reader, queue: QueueId) -> Signs:
        base = _base(queue)
        name = queue.name or b""
        servers = or_unknown(read.once, _servers, b"") if len(name) < _SHORT_BYTES else None
        # A server's message has an entry for each of its queues: the name, and then the tag of the
        # priority. The modulo only keeps `%c` from failing for a long name, whose entry is unused.
        entry = b"%b%c%b" % (_FIRST_FIELD, len(name) % _SHORT_BYTES, name + b"\x10")
        workers = None if servers is None else sum(entry in it for it in servers)
        is_leased = read.call(b"ZCOUNT", base + b"lease", b"%d" % (read.now_ms // 1000), b"+inf")
        is_paused = bool(read.call(b"EXISTS", base + b"paused"))
        failures = counter(read, base + b"failed")
        is_alive = bool(workers or is_leased)
        abandoned = expired(read, base + b"lease")
        return Signs(workers, is_alive, is_paused, failures=failures, abandoned=abandoned)

    def enqueued_ms(self, read: Reader, queue: QueueId) -> float | None:
        job_id = read.call(b"LINDEX", _base(queue) + b"pending", b"-1")
        return int(read.call(b"HGET", _base(queue) + b"t:" + job_id, b"pending_since")) / 1e6

    def summary(self, element: bytes, body: Any) -> Job:
        (message,) = body
        # The first field is the type of the task, which is shown as its name.
        end = 2 + message[1] if message[:1] == _FIRST_FIELD and message[1] < _SHORT_BYTES else 0
        return Job(element, message[2:end], message[end:])

    def detail_reads(self, job: Stored) -> list[Command]:
        return [[b"HMGET", job.key, b"pending_since", b"state"]]

    def details(self, job: Stored, replies: list[Any]) -> Details:
        ((pending_since_ns, state),) = replies
        fields = protobuf.fields(job.body[0])
        error = fields.get(_ERROR_MSG)
        attempts = count(fields.get(_RETRIED, 0))
        if attempts is not None and error and state == b"archived":
            attempts += 1  # Asynq does not count the attempt after which it archives a task.
        return Details(
            enqueued_ms=time_ms(pending_since_ns, per_s=1e9),
            ended_ms=time_ms(fields.get(_COMPLETED_AT) or fields.get(_LAST_FAILED_AT), per_s=1),
            attempts=attempts,
            error=error if isinstance(error, bytes) else None,
        )

    def urgency(self, writes: list[Command]) -> Urgency | None:
        """Rank the script that schedules a task as a push, although it has no push command."""
        key = writes[-1][1]
        is_own = key.startswith(b"asynq:{") and key.endswith(b"}:scheduled")
        is_scheduling = is_own and [it[0] for it in writes][-2:] == [b"HSET", b"ZADD"]
        return Urgency.PUSH if is_scheduling else None


def _base(queue: QueueId) -> bytes:
    return b"asynq:{%b}:" % (queue.name or b"")


def _servers(read: Reader, _prefix: bytes) -> list[bytes] | None:
    """Return the message of each live server, which maps its queues to priorities."""
    live = b"%d" % (read.now_ms // 1000), b"+inf", b"LIMIT", b"0", b"%d" % limits.QUEUE_WORKERS
    keys = read.call(b"ZRANGEBYSCORE", b"asynq:servers", *live)
    is_whole = len(keys) < limits.QUEUE_WORKERS
    return [read.call(b"GET", it) or b"" for it in keys] if is_whole else None
