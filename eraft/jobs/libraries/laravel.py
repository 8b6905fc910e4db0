"""Laravel, whose keys have whole jobs as JSON. Its failed jobs are in an SQL database."""

from __future__ import annotations

import re
from typing import Any, Final

from eraft.jobs.declaration import Job, KeyPattern, Layout, Library, QueueId, Signs, parsed, text
from eraft.jobs.reader import Command, Reader, expired, first_element
from eraft.jobs.sources import InList, InSortedSet, State
from eraft.shardkv.urgency import Urgency

_KEY: Final = re.compile(rb"(.*?)queues:(.+?)(:reserved|:notify|:delayed|)", re.DOTALL)


class Laravel(Library):
    """The prefix is that of the application's Redis connection."""

    name = "laravel"
    patterns = (
        *(KeyPattern(it, b"queues:", anywhere=True) for it in ("list", "zset")),
        KeyPattern("zset", b":reserved", transient=True),
    )
    collections = (b"queues:",)

    def find(self, read: Reader, key: bytes) -> list[QueueId]:
        if (match := _KEY.fullmatch(key)) is None:
            return []
        is_known = match[3] in (b":reserved", b":notify")
        is_known = is_known or b'"attempts":' in read.once(first_element, key)
        return [QueueId(self.name, match[1], match[2])] if is_known else []

    def layout(self, queue: QueueId) -> Layout:
        key = queue.prefix + b"queues:" + (queue.name or b"")
        sources = (
            InList(State.WAITING, key, pops_left=True),
            InSortedSet(State.ACTIVE, key + b":reserved"),
            InSortedSet(State.SCHEDULED, key + b":delayed", score_per_s=1),
        )
        return Layout(queue.prefix + (queue.name or b""), sources, key + b":notify")

    def probe(self, read: Reader, queue: QueueId) -> Signs:
        key = self.layout(queue).key + b":reserved"
        abandoned = expired(read, key)
        return Signs(
            is_alive=read.call(b"ZCARD", key) > sum(abandoned.values()), abandoned=abandoned
        )

    def summary(self, element: bytes, body: Any) -> Job:
        job = parsed(element)
        return Job(text(job.get("uuid") or job["id"]), text(job["displayName"]), text(job["data"]))

    def is_job(self, element: bytes) -> bool:
        return element.startswith(b'{"uuid":"') and b'"displayName":' in element

    def urgency(self, writes: list[Command]) -> Urgency | None:
        """A producer delays a job without a push. A worker's retry also removes its reservation."""
        return Urgency.PUSH if writes[0][0] == b"ZADD" and self.enqueues(writes) else None
