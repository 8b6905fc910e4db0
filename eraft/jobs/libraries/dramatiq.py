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
from eraft.jobs.reader import Command, Reader
from eraft.jobs.sources import InHash, InList, InSortedSet, State
from eraft.shardkv.write_ranks import Rank

_MESSAGES: Final = b".msgs"
_HEARTBEATS: Final = b"__heartbeats__"
_HEARTBEAT_MS: Final = 60_000
"""dramatiq's default timeout."""
_DELAYED_MS: Final = 1000
"""A message that is enqueued so long after its creation was delayed, or is part of a pipeline."""


class Dramatiq(Library):
    """The prefix is the namespace with its colon."""

    name = "dramatiq"
    patterns = (KeyPattern("hash", _MESSAGES, transient=True),)

    def find(self, read: Reader, key: bytes) -> list[QueueId]:
        base = key.removesuffix(_MESSAGES).removesuffix(b".DQ").removesuffix(b".XQ")
        prefix, colon, name = base.rpartition(b":")
        is_known = key.endswith(_MESSAGES) and read.call(b"EXISTS", prefix + colon + _HEARTBEATS)
        return [QueueId(self.name, prefix + colon, name)] if is_known else []

    def layout(self, queue: QueueId) -> Layout:
        base = queue.prefix + (queue.name or b"")
        dead = base + b".XQ"
        sources = (
            InList(
                State.WAITING, base, lambda it: [b"HMGET", base + _MESSAGES, it], pops_left=True
            ),
            InHash(State.SCHEDULED, base + b".DQ" + _MESSAGES),
            InSortedSet(State.FAILED, dead, lambda it: [b"HMGET", dead + _MESSAGES, it]),
        )
        return Layout(named(queue.prefix, queue.name or b"", b"dramatiq:"), sources)

    def probe(self, read: Reader, queue: QueueId) -> Signs:
        prefix, name = queue.prefix, queue.name or b""
        taken = read.call(b"HLEN", prefix + name + _MESSAGES) - read.call(b"LLEN", prefix + name)
        # Producers have heartbeats too. Only a worker holds messages.
        held = (b"%b__acks__.%b.%b" % (prefix, it, name) for it in read.once(_clients, prefix))
        is_alive = taken > 0 and any(read.call(b"EXISTS", it) for it in held)
        return Signs(is_alive=is_alive, counts={State.ACTIVE: max(taken, 0)})

    def summary(self, element: bytes, body: Any) -> Job:
        message = parsed(element if body is None else body[0])
        arguments = text([message["args"], message["kwargs"]])
        return Job(text(message["message_id"]), text(message["actor_name"]), arguments)

    def rank(self, writes: list[Command]) -> Rank | None:
        heartbeat, *others = writes
        if not heartbeat[1].endswith(_HEARTBEATS):
            return None
        if not others:
            return Rank.EXCHANGE  # a worker has found no job
        if others[-1][0] != b"RPUSH" or others[-2][0] != b"HSET":
            return None
        payload = others[-2][-1]
        if len(payload) > limits.JOB_PARSED_BYTES:
            is_retry = b'"requeue_timestamp":' in payload
        else:
            is_retry = parsed(payload)["options"].get("retries")
        if is_retry:
            return Rank.EXCHANGE
        is_due = float(heartbeat[2]) - number_in(payload, "message_timestamp") >= _DELAYED_MS
        return Rank.TRANSACTION if is_due else None


def _clients(read: Reader, prefix: bytes) -> list[bytes]:
    """Return the ids of the clients that were seen last, as far as they live."""
    since, limit = b"%d" % (read.now_ms - _HEARTBEAT_MS), b"%d" % limits.QUEUE_WORKERS
    key = prefix + _HEARTBEATS
    return list(read.call(b"ZREVRANGEBYSCORE", key, b"+inf", since, b"LIMIT", b"0", limit))
