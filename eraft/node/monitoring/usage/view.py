"""The usage of a whole cluster, as one user may see it.

`Watch.usage_for` calls this module to merge the reports of all nodes into one JSON object. That
object is the reply to STATUS USAGE, a part of the console's document, and the source of the queue
metrics. The name of a key is None in it if the user may not read that key.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from eraft import limits
from eraft.diagnosis.job_records import Jobs
from eraft.diagnosis.usage_records import (
    CacheUsage,
    Queue,
    SizedUsage,
    StoppedScript,
    Usage,
    encode_name,
)
from eraft.metaserver import database_sizes
from eraft.node.monitoring.queues import view as queue_view
from eraft.shardkv.permissions import Permissions


def name_for(queue: Queue | StoppedScript, reader: Permissions | None) -> str | None:
    """Return the name of a key as text, None if the user may not read it.

    A `reader` of None is a member of the cluster, who may read all.
    """
    name = queue.name.encode("latin-1")
    # A long name was cut for the report, so it cannot be checked against a user's key patterns.
    # The cut adds a checksum, which leaves such a name longer than the limit.
    is_whole = len(name) <= limits.QUEUE_NAME_BYTES
    if reader is None or reader.every_key or reader.reads_every_key:
        return text_of(queue.name)
    return text_of(queue.name) if is_whole and reader.readable([name]) else None


def text_of(name: str) -> str:
    """Return a name of a record as text."""
    return queue_view.text_of(name.encode("latin-1"))


def of_cluster(
    usages: Mapping[int, Usage],
    jobs: Mapping[int, Jobs],
    reader: Permissions | None,
    now_ms: int,
    caches: Iterable[CacheUsage] = (),
    limited: Iterable[dict[str, Any]] = (),
    *,
    standalone: bool = True,
) -> dict[str, Any]:
    """Return the JSON of the samples of all nodes, which are by node id.

    `limited` is the result of `of_limits`.
    """
    # After an election two nodes may tell of the same key for a moment.
    keys = {(it.database, it.name): it for usage in usages.values() for it in usage.queues}
    ordered = sorted(keys.values(), key=lambda it: (it.stuck_s is None, -it.length))
    rows = queue_view.with_dead_jobs(jobs, standalone)
    of_jobs = {(it.record.database, encode_name(s.key)) for it in rows for s in it.layout.sources}
    return {
        "job_queues": [queue_view.described(it, reader, now_ms) for it in rows],
        "omitted_queues": sum(it.omitted for it in jobs.values()),
        "omitted_dead_jobs": sum(it.omitted_dead for it in jobs.values()),
        "push_refusal": next((it.refusal for it in jobs.values() if it.refusal), None),
        "queues": [_key(it, reader, has_jobs=(it.database, it.name) in of_jobs) for it in ordered],
        "more_queues": any(it.more_queues for it in usages.values()),
        "databases": _databases(usages.values(), caches, limited),
        "disks": [{"node_id": node, **it.disk._asdict()} for node, it in sorted(usages.items())],
    }


def of_limits(
    sizes: str, cache_databases: str, caches: Iterable[CacheUsage], sized: Iterable[SizedUsage]
) -> Iterator[dict[str, Any]]:
    """Yield the `limit` of each database that `database-sizes` or `cache-databases` names.

    The limits come from the settings, so they are known even for a database without a leader.
    """
    allowed_bytes = {it.database: it.allowed_bytes for it in caches}
    reported = {it.database: it for it in sized}
    in_both = database_sizes.declared(sizes).keys() & database_sizes.declared("", cache_databases)
    for database, size in database_sizes.declared(sizes, cache_databases).items():
        told = reported.get(database)
        limit = {
            "policy": size.policy.value,
            "declared_bytes": size.size_bytes,
            "allowed_bytes": allowed_bytes.get(database, size.size_bytes),
            "refuses": told is not None and told.refuses,
            "refuses_workers": told is not None and told.refuses_workers,
            "overrides_cache_databases": database in in_both,
        }
        measured = {} if told is None else {"size_bytes": told.used_bytes}
        yield {"database": database, "limit": limit, **measured}


def of_stopped(found: Iterable[StoppedScript], reader: Permissions | None) -> list[dict[str, Any]]:
    """Return the JSON of the keys whose scripts keep failing.

    Hidden keys with the same database and reason appear as one key, with the highest count.
    """
    # A former leader reports the same keys. After this sort, the highest count wins.
    ranked = sorted(found, key=lambda it: it.stops)
    stops = {(it.database, name_for(it, reader), text_of(it.reason)): it.stops for it in ranked}
    # The fields are `database`, `name`, `reason` and `stops`, in this order.
    return [dict(zip(StoppedScript._fields, (*it, stops[it]), strict=True)) for it in stops]


def _key(queue: Queue, reader: Permissions | None, *, has_jobs: bool) -> dict[str, Any]:
    name = name_for(queue, reader)
    groups = [
        {**it._asdict(), "name": None if name is None else text_of(it.name)} for it in queue.groups
    ]
    return {**queue._asdict(), "name": name, "groups": groups, "has_jobs": has_jobs}


def _databases(
    usages: Iterable[Usage], caches: Iterable[CacheUsage], limited: Iterable[dict[str, Any]]
) -> list[dict[str, Any]]:
    """Return the JSON of each database, merged from all nodes.

    The exact size of a database with a limit replaces the estimate.
    """
    empty = {
        "clients": 0,
        "stuck": 0,
        "keys": None,
        "size_bytes": None,
        "cache": None,
        "limit": None,
    }
    found: dict[int, dict[str, Any]] = {}
    for part in (it for usage in usages for it in usage.databases):
        whole = found.setdefault(part.database, {"database": part.database, **empty})
        whole["clients"] += part.clients
        whole["stuck"] += part.stuck
        if part.keys is not None:
            whole |= {"keys": part.keys, "size_bytes": part.size_bytes}
    for cache in map(CacheUsage._asdict, caches):
        own = {name: cache.pop(name) for name in ("database", "size_bytes")}
        found[own["database"]] = found.get(own["database"], empty) | own | {"cache": cache}
    for own in limited:
        found[own["database"]] = found.get(own["database"], empty) | own
    return [found[it] for it in sorted(found)]
