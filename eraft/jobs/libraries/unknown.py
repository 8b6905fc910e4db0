"""A list or sorted set of no known library: a pop has blocked on it, or it was named."""

from __future__ import annotations

from typing import Final

from eraft.jobs.declaration import Layout, Library, QueueId
from eraft.jobs.reader import Command, Reader
from eraft.jobs.sources import InList, InSortedSet, Source, State

UNKNOWN: Final = "unknown"
_LEFT, _SORTED = b"left", b"zset"


class Unknown(Library):
    """The name of a queue is its key. Its variant tells where the next job is."""

    name = UNKNOWN

    def find(self, read: Reader, key: bytes) -> list[QueueId]:
        """No key reveals such a queue by itself."""
        return []

    def layout(self, queue: QueueId) -> Layout:
        key = queue.name or b""
        source: Source = InList(State.WAITING, key, pops_left=queue.variant == _LEFT)
        return Layout(
            key, (InSortedSet(State.WAITING, key) if queue.variant == _SORTED else source,)
        )


def popped(key: bytes, pop: Command) -> QueueId:
    """Return the queue on which a blocking pop waits."""
    name = pop[0]
    end = pop[3] if name == b"BLMOVE" else pop[3 + int(pop[2])] if name == b"BLMPOP" else b""
    is_left = name == b"BLPOP" or end.lower() == _LEFT
    return QueueId(UNKNOWN, b"", key, _SORTED if name.startswith(b"BZ") else _LEFT * is_left)


def named(read: Reader, key: bytes) -> QueueId:
    """Return the queue that an operator has named."""
    return QueueId(UNKNOWN, b"", key, _SORTED * (read.call(b"TYPE", key) == _SORTED))
