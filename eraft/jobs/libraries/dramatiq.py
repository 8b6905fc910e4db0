"""The declaration of the job library dramatiq.

A queue is a list of message ids. The hash `QUEUE.msgs` keeps each message until it is acknowledged.
Delayed messages are in the companion queue `QUEUE.DQ`, and failed ones in `QUEUE.XQ`.
"""

from __future__ import annotations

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
    named,
    number_in,
    parsed,
    text,
)
from eraft.jobs.details import Details, count, exception_in, time_ms
from eraft.jobs.reader import Command, Held, Reader, or_unknown, splits
from eraft.jobs.sources import InHash, InList, InSortedSet, State
from eraft.shardkv.urgency import Urgency

_MESSAGES: Final = b".msgs"
_HEARTBEATS: Final = b"__heartbeats__"
_HEARTBEAT_MS: Final = 60_000
"""A worker counts as dead this long after its last heartbeat. It is dramatiq's default."""
_DELAYED_MS: Final = 1000
"""A message that is enqueued so long after its creation was delayed, or is part of a pipeline."""


class _Delayed(InHash):
    """Delayed messages. A worker takes their ids from a list long before they are due."""

    def count_due(self, read: Reader, time_ms: int) -> int:
        """Return 1 if the first delayed message that no worker has taken is due, or else 0."""
        first = read.call(b"LINDEX", self.key.removesuffix(_MESSAGES), b"0")
        return int(
            bool(first) and parsed(read.call(b"HGET", self.key, first))["options"]["eta"] <= time_ms
        )


class Dramatiq(Library):
    """The prefix is the namespace with its colon."""

    name = "dramatiq"
    patterns = (KeyPattern("hash", _MESSAGES, transient=True),)
    collections = (b"",)
    """Every key with the prefix belongs to dramatiq."""
    lists_active = False

    def find(self, read: Reader, key: bytes) -> list[QueueId]:
        base = key.removesuffix(_MESSAGES).removesuffix(b".DQ").removesuffix(b".XQ")
        # The namespace may contain colons. Take the longest one that has a key of heartbeats.
        readings = splits(base, b":") if key.endswith(_MESSAGES) else []
        queues = (QueueId(self.name, namespace + b":", name) for namespace, name in readings)
        known = [it for it in queues if or_unknown(read.call, b"EXISTS", it.prefix + _HEARTBEATS)]
        return known[-1:]

    def layout(self, queue: QueueId) -> Layout:
        base = queue.prefix + (queue.name or b"")
        dead = base + b".XQ"
        sources = (
            InList(
                State.WAITING, base, lambda it: [b"HMGET", base + _MESSAGES, it], pops_left=True
            ),
            _Delayed(State.SCHEDULED, base + b".DQ" + _MESSAGES),
            InSortedSet(State.FAILED, dead, lambda it: [b"HMGET", dead + _MESSAGES, it]),
        )
        return Layout(named(queue.prefix, queue.name or b"", b"dramatiq:"), sources)

    def probe(self, read: Reader, queue: QueueId) -> Signs:
        prefix = queue.prefix
        name = queue.name or b""
        taken, held = _taken(read, prefix, name)
        delayed_taken, delayed_held = _taken(read, prefix, name + b".DQ")
        is_whole = len(read.once(_clients, prefix)) < limits.QUEUE_WORKERS
        # A message is abandoned if it has left its list, and no live worker holds it.
        abandoned: Held = {name: max(taken - held, 0) + max(delayed_taken - delayed_held, 0)}
        return Signs(
            None, held > 0, counts={State.ACTIVE: taken}, abandoned=abandoned if is_whole else None
        )

    def summary(self, element: bytes, body: Any) -> Job:
        message = _message(element, body)
        arguments = text([message["args"], message["kwargs"]])
        return Job(text(message["message_id"]), text(message["actor_name"]), arguments)

    def detail_reads(self, job: Stored) -> list[Command]:
        is_failed = job.source.state is State.FAILED
        return [[b"ZSCORE", job.source.key, job.element]] if is_failed else []

    def details(self, job: Stored, replies: list[Any]) -> Details:
        message = _message(job.element, job.body)
        options = message["options"]
        attempts = count(options.get("retries", 0))
        ended = options.get("requeue_timestamp")
        if job.source.state is State.FAILED:
            # dramatiq gives a message up without storing it again, so it lacks the last attempt.
            (ended,) = replies
            attempts = None if attempts is None else attempts + 1
        return Details(
            created_ms=time_ms(message.get("message_timestamp")),
            due_ms=time_ms(options.get("eta")),
            ended_ms=time_ms(ended),
            attempts=attempts,
            error=exception_in(text(options.get("traceback"))),
        )

    def urgency(self, writes: list[Command]) -> Urgency | None:
        """Rank an empty fetch, a retry and the push of a delayed message above a new message.

        Each request of dramatiq is a script that first stores its client's heartbeat with ZADD. The
        score of that ZADD is the client's present time.
        """
        heartbeat, *others = writes
        if not heartbeat[1].endswith(_HEARTBEATS):
            return None
        if not others:
            return Urgency.EXCHANGE  # a worker has found no job
        if others[-1][0] != b"RPUSH" or others[-2][0] != b"HSET":
            return None
        payload = others[-2][-1]
        if len(payload) > limits.JOB_PARSED_BYTES:
            is_retry = b'"requeue_timestamp":' in payload
        else:
            is_retry = parsed(payload)["options"].get("retries")
        if is_retry:
            return Urgency.EXCHANGE
        is_due = float(heartbeat[2]) - number_in(payload, "message_timestamp") >= _DELAYED_MS
        return Urgency.TRANSACTION if is_due else None


def _message(element: bytes, body: Any) -> Any:
    """Return the JSON of a message. The element is its id, unless it has come from a hash."""
    return parsed(element if body is None else body[0])


def _taken(read: Reader, prefix: bytes, name: bytes) -> tuple[int, int]:
    """Return how many messages have left a list, and how many of them live workers hold."""
    taken = read.call(b"HLEN", prefix + name + _MESSAGES) - read.call(b"LLEN", prefix + name)
    keys = (b"%b__acks__.%b.%b" % (prefix, it, name) for it in read.once(_clients, prefix))
    return (taken, sum(read.call(b"SCARD", it) for it in keys)) if taken > 0 else (0, 0)


def _clients(read: Reader, prefix: bytes) -> list[bytes]:
    """Return the ids of the live clients, the latest first, up to limits.QUEUE_WORKERS."""
    since = b"%d" % (read.now_ms - _HEARTBEAT_MS)
    limit = b"%d" % limits.QUEUE_WORKERS
    key = prefix + _HEARTBEATS
    return list(read.call(b"ZREVRANGEBYSCORE", key, b"+inf", since, b"LIMIT", b"0", limit))
