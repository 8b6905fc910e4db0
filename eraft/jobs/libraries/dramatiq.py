"""dramatiq, whose lists have ids. A hash has the messages until they are acknowledged."""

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
    named,
    number_in,
    parsed,
    text,
)
from eraft.jobs.reader import Command, Held, Reader, or_unknown, splits
from eraft.jobs.sources import InHash, InList, InSortedSet, State
from eraft.shardkv.urgency import Urgency

_MESSAGES: Final = b".msgs"
_HEARTBEATS: Final = b"__heartbeats__"
_HEARTBEAT_MS: Final = 60_000
"""dramatiq's default timeout."""
_DELAYED_MS: Final = 1000
"""A message that is enqueued so long after its creation was delayed, or is part of a pipeline."""


class _Delayed(InHash):
    """Delayed messages. A worker takes their ids from a list long before they are due."""

    def count_due(self, read: Reader, time_ms: int) -> int:
        first = read.call(b"LINDEX", self.key.removesuffix(_MESSAGES), b"0")
        return int(
            bool(first) and parsed(read.call(b"HGET", self.key, first))["options"]["eta"] <= time_ms
        )


class Dramatiq(Library):
    """The prefix is the namespace with its colon."""

    name = "dramatiq"
    patterns = (KeyPattern("hash", _MESSAGES, transient=True),)
    collections = (b"",)
    lists_active = False

    def find(self, read: Reader, key: bytes) -> list[QueueId]:
        base = key.removesuffix(_MESSAGES).removesuffix(b".DQ").removesuffix(b".XQ")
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
        prefix, name = queue.prefix, queue.name or b""
        (taken, held), delayed = (_taken(read, prefix, it) for it in (name, name + b".DQ"))
        is_whole = len(read.once(_clients, prefix)) < limits.QUEUE_WORKERS
        abandoned: Held = {name: max(taken - held, 0) + max(delayed[0] - delayed[1], 0)}
        return Signs(
            None, held > 0, counts={State.ACTIVE: taken}, abandoned=abandoned if is_whole else None
        )

    def summary(self, element: bytes, body: Any) -> Job:
        message = parsed(element if body is None else body[0])
        arguments = text([message["args"], message["kwargs"]])
        return Job(text(message["message_id"]), text(message["actor_name"]), arguments)

    def urgency(self, writes: list[Command]) -> Urgency | None:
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


def _taken(read: Reader, prefix: bytes, name: bytes) -> tuple[int, int]:
    """Return how many messages have left a list, and how many of them live workers hold."""
    taken = read.call(b"HLEN", prefix + name + _MESSAGES) - read.call(b"LLEN", prefix + name)
    keys = (b"%b__acks__.%b.%b" % (prefix, it, name) for it in read.once(_clients, prefix))
    return (taken, sum(read.call(b"SCARD", it) for it in keys)) if taken > 0 else (0, 0)


def _clients(read: Reader, prefix: bytes) -> list[bytes]:
    """Return the ids of the clients that were seen last, as far as they live."""
    since, limit = b"%d" % (read.now_ms - _HEARTBEAT_MS), b"%d" % limits.QUEUE_WORKERS
    key = prefix + _HEARTBEATS
    return list(read.call(b"ZREVRANGEBYSCORE", key, b"+inf", since, b"LIMIT", b"0", limit))
