"""The declaration for queues of no known library.

A key counts as such a queue if a pop blocks on it, if an operator has named it, if a registry lists
it, or if it has dead jobs. `find` covers the registries. The queue samples call the functions at
the end of this module for the other three cases.
"""

from __future__ import annotations

from typing import Final

from eraft.jobs.declaration import KeyPattern, Layout, Library, QueueId
from eraft.jobs.reader import Command, Reader, splits
from eraft.jobs.sources import InList, InSet, InSortedSet, State

UNKNOWN: Final = "unknown"
_LEFT = b"left"
_SORTED = b"zset"
REGISTERED = b"registered"
"""The variant of a queue that a registry lists. The other variants are `_LEFT` for a list that is
popped at its left end, empty for any other list, and the keys of `_SETS`."""
_SET: Final = b"set"
_SETS: Final = {_SET: InSet, _SORTED: InSortedSet}
_BY_COMMAND: Final[dict[str | None, bytes]] = {"LPUSH": _LEFT, "ZADD": _SORTED, "SADD": _SET}
"""The variant for each command that puts a dead job back. A job returns to the end where workers
pop, so LPUSH means that they pop at the left."""


class Unknown(Library):
    """The name of a queue is its key. The variant tells its type, or at which end workers pop."""

    name = UNKNOWN
    patterns = (KeyPattern("list", b""), KeyPattern("zset", b""))
    """These match every list and sorted set, because a queue of arq or Celery can have any name.
    Each matching key is passed to the `find` of all libraries."""

    def find(self, read: Reader, key: bytes) -> list[QueueId]:
        """Return the queue of a key that a registry lists, although no library has claimed it.

        Resque uses the same registry as Sidekiq, and a subclass of RQ's queue can have any key.
        """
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
    end = b""
    if name == b"BLMOVE":
        end = pop[3]
    elif name == b"BLMPOP":
        end = pop[3 + int(pop[2])]  # LEFT or RIGHT follows the keys.
    if name.startswith(b"BZ"):
        return QueueId(UNKNOWN, b"", key, _SORTED)
    is_left = name == b"BLPOP" or end.lower() == _LEFT
    return QueueId(UNKNOWN, b"", key, _LEFT if is_left else b"")


def refilled_by(key: bytes, command: str | None) -> QueueId:
    """Return the queue to which a command puts dead jobs back."""
    return QueueId(UNKNOWN, b"", key, _BY_COMMAND.get(command, b""))


def named(read: Reader, key: bytes) -> QueueId:
    """Return the queue that an operator has named."""
    is_sorted = read.call(b"TYPE", key) == _SORTED
    return QueueId(UNKNOWN, b"", key, _SORTED if is_sorted else b"")
