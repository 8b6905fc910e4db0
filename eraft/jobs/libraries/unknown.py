"""A queue of no known library: a pop blocks on it, it is named or registered, or has dead jobs."""

from __future__ import annotations

from typing import Final

from eraft.jobs.declaration import KeyPattern, Layout, Library, QueueId
from eraft.jobs.reader import Command, Reader, splits
from eraft.jobs.sources import InList, InSet, InSortedSet, State

UNKNOWN: Final = "unknown"
_LEFT, _SORTED, REGISTERED = b"left", b"zset", b"registered"
_SET: Final = b"set"
_SETS: Final = {_SET: InSet, _SORTED: InSortedSet}
_BY_COMMAND: Final[dict[str | None, bytes]] = {"LPUSH": _LEFT, "ZADD": _SORTED, "SADD": _SET}


class Unknown(Library):
    """The name of a queue is its key. Its variant tells where the next job is."""

    name = UNKNOWN
    patterns = (KeyPattern("list", b""), KeyPattern("zset", b""))
    """A queue of arq or Celery can have any name, so all libraries are offered each such key."""

    def find(self, read: Reader, key: bytes) -> list[QueueId]:
        """Resque has the registry of Sidekiq, and a subclass of RQ's queue can have any key."""
        entries = [(prefix + b"queues", name) for prefix, name in splits(key, b"queue:")]
        is_known = any(read.call(b"SISMEMBER", *it) for it in (*entries, (b"rq:queues", key)))
        return [QueueId(UNKNOWN, b"", key, REGISTERED)] if is_known else []

    def key_starts(self, queue: QueueId) -> list[bytes]:
        """Resque keeps its failed jobs and its workers in the namespace of its queues."""
        namespace, found, _ = (queue.name or b"").partition(b"queue:")
        return [namespace] if found and namespace else []

    def layout(self, queue: QueueId) -> Layout:
        key = queue.name or b""
        if kind := _SETS.get(queue.variant):
            return Layout(key, (kind(State.WAITING, key),))
        pops_left = queue.variant in (_LEFT, REGISTERED)
        return Layout(key, (InList(State.WAITING, key, pops_left=pops_left),))


def popped(key: bytes, pop: Command) -> QueueId:
    """Return the queue on which a blocking pop waits."""
    name = pop[0]
    end = pop[3] if name == b"BLMOVE" else pop[3 + int(pop[2])] if name == b"BLMPOP" else b""
    is_left = name == b"BLPOP" or end.lower() == _LEFT
    return QueueId(UNKNOWN, b"", key, _SORTED if name.startswith(b"BZ") else _LEFT * is_left)


def refilled_by(key: bytes, command: str | None) -> QueueId:
    """Return the queue to which a command puts dead jobs back."""
    return QueueId(UNKNOWN, b"", key, _BY_COMMAND.get(command, b""))


def named(read: Reader, key: bytes) -> QueueId:
    """Return the queue that an operator has named."""
    return QueueId(UNKNOWN, b"", key, _SORTED * (read.call(b"TYPE", key) == _SORTED))
