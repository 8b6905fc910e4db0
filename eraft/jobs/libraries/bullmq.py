"""BullMQ, whose keys have ids. Most scripts of a worker remove something, and so rank high."""

from __future__ import annotations

from typing import Any, Final

from eraft.jobs.declaration import Job, KeyPattern, Layout, Library, QueueId, Signs
from eraft.jobs.reader import Command, Reader
from eraft.jobs.sources import InList, InSortedSet, State
from eraft.shardkv.write_ranks import Rank

_REVEALING: Final = (b"events", b"wait", b"marker")


class BullMQ(Library):
    """The prefix ends with a colon. It may have more of them, but the name has none."""

    name = "bullmq"
    patterns = (KeyPattern("stream", b":events"), KeyPattern("list", b":wait"))

    def find(self, read: Reader, key: bytes) -> list[QueueId]:
        base, _, last = key.rpartition(b":")
        prefix, colon, name = base.rpartition(b":")
        if not colon or last not in _REVEALING:
            return []
        is_known = any(read.call(b"HMGET", base + b":meta", b"opts.maxLenEvents", b"version"))
        is_known = is_known or read.call(b"EXISTS", base + b":stalled-check")
        return [QueueId(self.name, prefix + colon, name)] if is_known else []

    def layout(self, queue: QueueId) -> Layout:
        base = _base(queue)

        def job(job_id: bytes) -> Command:
            return [b"HMGET", base + job_id, b"name", b"data", b"failedReason"]

        sources = (
            InList(State.WAITING, base + b"wait", job),
            InSortedSet(State.WAITING, base + b"prioritized", job),
            InList(State.WAITING, base + b"paused", job),  # before version 6
            InList(State.ACTIVE, base + b"active", job),
            InSortedSet(State.SCHEDULED, base + b"delayed", job, score_per_s=1000 << 12),
            InSortedSet(State.FAILED, base + b"failed", job),
        )
        name = (queue.name or b"") if queue.prefix == b"bull:" else base[:-1]
        return Layout(name, sources, base + b"marker")

    def probe(self, read: Reader, queue: QueueId) -> Signs:
        # Workers set that key for 30 s once it has expired, so it can be missing for as long.
        is_alive = read.call(b"EXISTS", _base(queue) + b"stalled-check")
        is_paused = read.call(b"HEXISTS", _base(queue) + b"meta", b"paused")
        return Signs(is_alive=bool(is_alive), is_paused=bool(is_paused))

    def summary(self, element: bytes, body: Any) -> Job:
        return Job(element, body[0] or b"", b" ".join(filter(None, body[1:])))

    def rank(self, writes: list[Command]) -> Rank | None:
        """A worker schedules the next run of a repeating job before it begins the present one."""
        is_repeat = any(it[0] == b"HINCRBY" and b":repeat:" in it[1] for it in writes)
        return Rank.EXCHANGE if is_repeat else None


def _base(queue: QueueId) -> bytes:
    return queue.prefix + (queue.name or b"") + b":"
