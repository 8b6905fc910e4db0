"""Stuck queues and disks that fill, found in the usage of a cluster as STATUS USAGE has it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from eraft import limits
from eraft.diagnosis.advice import duration
from eraft.diagnosis.problems import Level, Problem
from eraft.quoting import counted

_NAMED: Final = 3
"""So many stuck queues have a problem of their own."""
_NEXT_STEP: Final = "Start its workers, or find out why they take no jobs."


def headline(usage: Mapping[str, Any], standalone: bool) -> str:
    """Return which queues are stuck in a few words, "" if none is."""
    stuck = _stuck(usage)
    if not stuck:
        return ""
    first, others = _title(stuck[0], standalone), _count_stuck(usage) - 1
    return f"{first} and {others:,} more are stuck" if others else f"{first} is stuck"


def find(usage: Mapping[str, Any], standalone: bool) -> Iterator[tuple[Problem, int]]:
    """Yield the stuck queues and the disks that fill, each with its age in seconds."""
    stuck = _stuck(usage)
    for queue in stuck[:_NAMED]:
        what = f"{_title(queue, standalone)} has grown while nothing was taken."
        yield Problem(Level.RISK, what, _why(queue), _NEXT_STEP), queue["stuck_s"]
    if (others := _count_stuck(usage) - _NAMED) > 0:
        what = f"{counted(others, 'more queue is', 'more queues are', grouped=True)} stuck."
        yield Problem(Level.RISK, what), min(it["stuck_s"] for it in stuck)
    for disk in usage["disks"]:
        if disk["full_in_s"] is not None and 0 < disk["full_in_s"] < limits.DISK_FILLS_S:
            left = duration(disk["full_in_s"])
            what = f"The disk of node {disk['node_id']} is full in about {left}."
            why = "The node then refuses new jobs, but workers can still take old ones."
            yield Problem(Level.RISK, what, why, "Add workers or disk space, or delete keys."), 0


def _stuck(usage: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Return the stuck queues, the longest first."""
    return [it for it in usage["queues"] if it["stuck_s"] is not None]


def _count_stuck(usage: Mapping[str, Any]) -> int:
    return max(sum(int(it["stuck"]) for it in usage["databases"]), len(_stuck(usage)))


def _title(queue: Mapping[str, Any], standalone: bool) -> str:
    name = queue["name"]
    if name is not None and len(name) > limits.QUEUE_TITLE_CHARS:
        name = f"{name[: limits.QUEUE_TITLE_CHARS]}..."
    title = "A queue that you may not read" if name is None else f'Queue "{name}"'
    return f"{title} in db{queue['database']}" if standalone else title


def _why(queue: Mapping[str, Any]) -> str:
    groups = [it for it in queue["groups"] if it["stuck_s"] is not None]
    worst = max(groups, key=lambda it: it["lag"], default=None)
    if worst is None:
        trend = f", {queue['per_minute']:,} more a minute" if queue["per_minute"] > 0 else ""
        jobs = counted(queue["length"], "job", grouped=True)
        return f"It has {jobs}{trend}, and {_waiting(queue['workers'])}."
    name = "A consumer group" if worst["name"] is None else f'Consumer group "{worst["name"]}"'
    return f"{name} has {worst['lag']:,} entries to read, and {_waiting(worst['workers'])}."


def _waiting(workers: int) -> str:
    return f"{workers or 'no'} {'workers wait' if workers > 1 else 'worker waits'} for them"
