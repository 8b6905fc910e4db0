"""The consumer groups of streams, of any library. A stream without a group is only a log."""

from __future__ import annotations

from typing import Any

from eraft.jobs.declaration import Job, KeyPattern, Layout, Library, QueueId, Signs
from eraft.jobs.reader import Reader
from eraft.jobs.sources import InGroup, State


class Streams(Library):
    """The prefix of a queue is the stream, and its name is the group."""

    name = "stream"
    patterns = (KeyPattern("stream", b""),)

    def find(self, read: Reader, key: bytes) -> list[QueueId]:
        return [QueueId(self.name, key, it) for it in read.groups(key)]

    def layout(self, queue: QueueId) -> Layout:
        key, group = queue.prefix, queue.name or b""
        sources = (InGroup(it, key, group=group) for it in (State.WAITING, State.ACTIVE))
        return Layout(key + b"/" + group, tuple(sources))

    def probe(self, read: Reader, queue: QueueId) -> Signs:
        group = read.group(queue.prefix, queue.name or b"")
        return Signs(due_ms=group.next_ms, position=group.last_id, delivered_ms=group.delivered_ms)

    def summary(self, element: bytes, body: Any) -> Job:
        entry_id, _, fields = element.partition(b" ")
        return Job(entry_id, b"", fields)
