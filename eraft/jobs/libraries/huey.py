"""huey, whose jobs are pickled. So its retries cannot be told from new jobs."""

from __future__ import annotations

import zlib
from typing import Final

from eraft.jobs.declaration import KeyPattern, Layout, Library, QueueId
from eraft.jobs.reader import Command, Reader
from eraft.jobs.sources import InList, InSortedSet, State
from eraft.shardkv.urgency import Urgency

_QUEUE, _SCHEDULE = b"huey.redis.", b"huey.schedule."
_TYPES: Final = ("list", "zset")
_MARKS: Final = (b"huey.registry", b'{"__huey__": "message"')
"""Near the start of a job, as pickle and as JSON."""
_START_BYTES: Final = 64
_COMPRESSED: Final = (b"\x1f\x8b", b"x")
_GZIP_OR_ZLIB: Final = 32 + zlib.MAX_WBITS


class Huey(Library):
    """The variant of a queue is its type: with priorities it is a sorted set."""

    name = "huey"
    patterns = tuple(KeyPattern(it, b"huey.", anywhere=True) for it in _TYPES)
    lists_active = False
    schedule_starts = (_SCHEDULE,)

    def find(self, read: Reader, key: bytes) -> list[QueueId]:
        if not key.startswith((_QUEUE, _SCHEDULE)):
            return []
        name = key.split(b".", 2)[2]
        is_sorted = read.call(b"TYPE", _QUEUE + name) == b"zset"
        return [QueueId(self.name, b"", name, b"zset" if is_sorted else b"")]

    def layout(self, queue: QueueId) -> Layout:
        name, kind = queue.name or b"", InSortedSet if queue.variant else InList
        sources = kind(State.WAITING, _QUEUE + name), InSortedSet(State.SCHEDULED, _SCHEDULE + name)
        return Layout(name, sources)

    def is_job(self, element: bytes) -> bool:
        if element.startswith(_COMPRESSED):
            element = zlib.decompressobj(_GZIP_OR_ZLIB).decompress(element, _START_BYTES)
        return any(it in element[:_START_BYTES] for it in _MARKS)

    def urgency(self, writes: list[Command]) -> Urgency | None:
        """Only a worker writes to the schedule, after it has popped a job that is not due."""
        return Urgency.EXCHANGE if all(it[1].startswith(_SCHEDULE) for it in writes) else None
