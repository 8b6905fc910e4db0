"""The usage of a whole cluster, as one user may see it."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from eraft import limits, quoting
from eraft.diagnosis.usage_records import Queue, Usage
from eraft.shardkv.permissions import Permissions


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
