"""The usage of a whole cluster, as one user may see it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from eraft import limits, quoting
from eraft.diagnosis.advice import duration
from eraft.diagnosis.problems import Level, Problem
from eraft.node.monitoring.usage.records import Queue, Usage
from eraft.shardkv.permissions import Permissions

_NAMED: Final = 3
"""So many stuck queues have a problem of their own."""
_NEXT_STEP: Final = "Start its workers, or see why they take nothing."


def name_for(queue: Queue, reader: Permissions | None) -> str | None:
    """Return the name of a queue as text, None if the user may not read that key.

    A `reader` of None is a member of the cluster, who may read all.
    """
    name = queue.name.encode("latin-1")
    is_whole = len(name) <= limits.QUEUE_NAME_BYTES
    if reader is None or reader.every_key or reader.reads_every_key:
        return text_of(queue.name)
    return text_of(queue.name) if is_whole and reader.readable([name]) else None


def text_of(name: str) -> str:
    """Return a name of a record as text, with the escapes that redis-cli reads."""
    # Backticks mark commands in the texts of problems.
    return quoting.escaped(name.encode("latin-1")).replace("`", "\\x60")


def of_cluster(usages: Mapping[int, Usage], reader: Permissions | None) -> dict[str, Any]:
    """Return the JSON of the samples of all nodes, which are by node id."""
    # After an election two nodes may tell of the same queue for a moment.
    queues = {(it.database, it.name): it for usage in usages.values() for it in usage.queues}
    ordered = sorted(queues.values(), key=lambda it: (it.stuck_s is None, -it.length))
    return {
        "queues": [_queue(it, reader) for it in ordered],
        "more_queues": any(it.more_queues for it in usages.values()),
        "databases": _databases(usages.values()),
        "disks": [{"node_id": node, **it.disk._asdict()} for node, it in sorted(usages.items())],
    }


def _queue(queue: Queue, reader: Permissions | None) -> dict[str, Any]:
    name = name_for(queue, reader)
    groups = [
        {**it._asdict(), "name": None if name is None else text_of(it.name)} for it in queue.groups
    ]
    return {**queue._asdict(), "name": name, "groups": groups}


def _databases(usages: Iterable[Usage]) -> list[dict[str, Any]]:
    found: dict[int, dict[str, Any]] = {}
    for part in (it for usage in usages for it in usage.databases):
        empty = {"database": part.database, "clients": 0, "stuck": 0}
        whole = found.setdefault(part.database, empty | {"keys": None, "size_bytes": None})
        whole["clients"] += part.clients
        whole["stuck"] += part.stuck
        if part.keys is not None:
            whole |= {"keys": part.keys, "size_bytes": part.size_bytes}
    return [found[it] for it in sorted(found)]


def headline(view: Mapping[str, Any], standalone: bool) -> str:
    """Return which queues are stuck in a few words, "" if none is."""
    stuck = _stuck(view)
    if not stuck:
        return ""
    first, others = _title(stuck[0], standalone), _count_stuck(view) - 1
    return f"{first} and {others:,} more are stuck" if others else f"{first} is stuck"


def problems(view: Mapping[str, Any], standalone: bool) -> Iterator[tuple[Problem, int]]:
    """Yield the stuck queues and the disks that fill, each with its age in seconds."""
    stuck = _stuck(view)
    for queue in stuck[:_NAMED]:
        what = f"{_title(queue, standalone)} has grown while nothing was taken."
        yield Problem(Level.RISK, what, _why(queue), _NEXT_STEP), queue["stuck_s"]
    if (others := _count_stuck(view) - _NAMED) > 0:
        what = f"{others:,} more {'queues are' if others > 1 else 'queue is'} stuck."
        yield Problem(Level.RISK, what), min(it["stuck_s"] for it in stuck)
    for disk in view["disks"]:
        if disk["full_in_s"] is not None and 0 < disk["full_in_s"] < limits.DISK_FILLS_S:
            left = duration(disk["full_in_s"])
            what = f"The disk of node {disk['node_id']} is full in about {left}."
            why = "It then refuses new jobs, while workers go on."
            yield Problem(Level.RISK, what, why, "Add workers or disk space, or delete keys."), 0


def _stuck(view: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Return the stuck queues, which `of_cluster` has in the order of their lengths."""
    return [it for it in view["queues"] if it["stuck_s"] is not None]


def _count_stuck(view: Mapping[str, Any]) -> int:
    return max(sum(int(it["stuck"]) for it in view["databases"]), len(_stuck(view)))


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
        return f"It has {queue['length']:,} jobs{trend}, and {_waiting(queue['workers'])}."
    name = "A consumer group" if worst["name"] is None else f'Consumer group "{worst["name"]}"'
    return f"{name} has {worst['lag']:,} entries to read, and {_waiting(worst['workers'])}."


def _waiting(workers: int) -> str:
    return f"{workers or 'no'} {'workers wait' if workers > 1 else 'worker waits'} for them"
