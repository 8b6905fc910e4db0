"""The number of waiting jobs in each queue during the last hour, for the console's charts.

Every node gets the samples of all queues in the reports of the others. So each node keeps its own
history, in memory, and notes one number per queue whenever an interval of the charts ends.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from typing import Any, Final, NamedTuple

from eraft import limits
from eraft.diagnosis.job_records import Jobs

MAX_QUEUES: Final = 512
"""The max number of queues with a history. A further one replaces a queue that is not reported."""


class _Queue(NamedTuple):
    """The identity of a queue. It leaves out the variant, which may change."""

    database: int
    library: str
    prefix: str
    name: str | None


class BacklogHistory:
    """For each queue, its waiting jobs at the end of each interval. None stands for no sample."""

    def __init__(self) -> None:
        self._points: dict[_Queue, deque[int | None]] = {}

    def add(self, reports: Iterable[Jobs], intervals: int) -> None:
        """Note the present backlogs. More than one interval has ended if the node stood still."""
        waiting = _waiting(reports)
        gap = [None] * min(intervals - 1, limits.HISTORY_POINTS)
        for queue, points in self._points.items():
            points.extend([*gap, waiting.get(queue)])
        # A queue outlasts its reports, because none come while its group has no leader.
        absent = [queue for queue in self._points if queue not in waiting]
        for queue, jobs in waiting.items():
            if queue in self._points:
                continue
            if len(self._points) >= MAX_QUEUES:
                if not absent:
                    break
                del self._points[absent.pop()]
            self._points[queue] = deque([jobs], maxlen=limits.HISTORY_POINTS)

    def of(self, described: dict[str, Any]) -> list[int | None]:
        """Return the history of a queue from `view.described`, the newest number last.

        The history is empty for a user who may not read the queue's key.
        """
        if described["layout"] is None:
            return []
        library, prefix, name, _variant = described["layout"]
        return list(self._points.get(_Queue(described["database"], library, prefix, name), ()))


def _waiting(reports: Iterable[Jobs]) -> dict[_Queue, int]:
    """Return the newest number of each queue. After an election, two nodes may report one."""
    records = sorted((it for jobs in reports for it in jobs.queues), key=lambda it: it.sampled_ms)
    return {
        _Queue(it.database, it.library, it.prefix, it.name): it.figures.waiting
        for it in records
        if it.figures.waiting is not None
    }
