"""The declaration of Laravel's job queues.

A queue is the list `queues:NAME`, with the sorted sets `:reserved` for running jobs and `:delayed`
for scheduled ones. All three hold whole jobs as JSON. Laravel keeps its failed jobs in an SQL
database, so eraft does not see them.
"""

from __future__ import annotations

import re
from typing import Any, Final

from eraft.jobs.declaration import (
    Job,
    KeyPattern,
    Layout,
    Library,
    QueueId,
    Signs,
    Stored,
    parsed,
    text,
)
from eraft.jobs.details import Details, count, time_ms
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
        # Other programs have keys with `queues:` too. Require a suffix or a job of Laravel.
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

    def details(self, job: Stored, replies: list[Any]) -> Details:
        """Older versions, such as Laravel 8, store no time of creation."""
        fields = parsed(job.element)
        return Details(
            created_ms=time_ms(fields.get("createdAt"), per_s=1),
            attempts=count(fields.get("attempts")),
        )

    def is_job(self, element: bytes) -> bool:
        return element.startswith(b'{"uuid":"') and b'"displayName":' in element

    def urgency(self, writes: list[Command]) -> Urgency | None:
        """Rank a producer's delayed job as a push, although its command is a ZADD.

        A worker's retry does not match, because it also removes the job's reservation.
        """
        return Urgency.PUSH if writes[0][0] == b"ZADD" and self.enqueues(writes) else None
