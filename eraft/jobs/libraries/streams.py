"""The declaration that treats each consumer group of a stream as a job queue.

It applies whichever library uses the stream. A stream without a group is only a log.
"""

from __future__ import annotations

from typing import Any

from eraft.jobs.declaration import Job, KeyPattern, Layout, Library, QueueId, Signs, Stored
from eraft.jobs.details import Details, count, time_ms
from eraft.jobs.reader import Command, Reader
from eraft.jobs.sources import InGroup, State


class Streams(Library):
    """The prefix of a queue is the stream, and its name is the group."""

    name = "stream"
    patterns = (KeyPattern("stream", b""),)

    def find(self, read: Reader, key: bytes) -> list[QueueId]:
        return [QueueId(self.name, key, it) for it in read.groups(key)]

    def layout(self, queue: QueueId) -> Layout:
        key = queue.prefix
        group = queue.name or b""
        sources = (InGroup(it, key, group=group) for it in (State.WAITING, State.ACTIVE))
        return Layout(key + b"/" + group, tuple(sources))

    def probe(self, read: Reader, queue: QueueId) -> Signs:
        group = read.group(queue.prefix, queue.name or b"")
        return Signs(due_ms=group.next_ms, position=group.last_id, delivered_ms=group.delivered_ms)

    def summary(self, element: bytes, body: Any) -> Job:
        entry_id, _, fields = element.partition(b" ")
        return Job(entry_id, b"", fields)

    def detail_reads(self, job: Stored) -> list[Command]:
        source = job.source
        if not isinstance(source, InGroup) or source.state is not State.ACTIVE:
            return []
        entry_id = job.element.partition(b" ")[0]
        return [[b"XPENDING", source.key, source.group, entry_id, entry_id, b"1"]]

    def details(self, job: Stored, replies: list[Any]) -> Details:
        """An id begins with the time of its entry, unless the producer has chosen the id."""
        deliveries = 0
        if replies:
            ((_id, _consumer, _idle_ms, deliveries),) = replies[0]
        return Details(
            created_ms=time_ms(job.element.partition(b"-")[0]), attempts=count(deliveries)
        )
