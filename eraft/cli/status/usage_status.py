"""The tables of `eraft status` about queues, databases, disks and the archive.

They show the reply to STATUS USAGE. `eraft queues` prints the same table of job queues.
"""

from __future__ import annotations

from typing import Final

from eraft.databases import STANDALONE
from eraft.diagnosis.advice import duration
from eraft.metaserver.database_sizes import Policy
from eraft.quoting import counted
from eraft.tools.cluster_client.status_report import NO_USAGE, Status
from eraft.tools.terminal.layout import columns, size

_HIDDEN: Final = "(you may not read it)"
_NAME_CHARS: Final = 60
_QUEUE_TITLES: Final = (
    *("database", "queue", "library", "waiting", "oldest", "active", "scheduled", "failed"),
    *("workers", "in/min", "out/min", ""),
)


def describe(report: Status) -> list[str]:
    """Return the tables, each behind an empty line."""
    # `NO_USAGE` has the defaults for the fields that earlier releases do not send.
    usage = NO_USAGE | report
    standalone = report["mode"] == STANDALONE
    tables = [
        _databases(usage) if standalone else [],
        job_queues(usage, standalone),
        _collections(usage, standalone),
        _disks(usage),
        [f"archive: {duration(usage['archive']['lag_s'])} behind"] if usage["archive"] else [],
    ]
    return [line for table in tables if table for line in ("", *table)]


def _databases(usage: Status) -> list[str]:
    rows = [
        (
            f"db{it['database']}",
            f"{it['keys'] or 0:,}",
            "-" if it["size_bytes"] is None else f"~{size(it['size_bytes'])}",
            str(it["clients"]),
            _limit(it),
        )
        for it in usage["databases"]
    ]
    return columns(("database", "keys", "size", "clients", ""), rows) if rows else []


def _limit(database: Status) -> str:
    limit = database.get("limit")
    if not limit:  # earlier releases tell only of caches
        cache = database.get("cache")
        return f"cache of {size(cache['declared_bytes'])}" if cache else ""
    kind = "quota" if limit["policy"] == Policy.NOEVICTION else "cache"
    state = ", FULL" if limit["refuses"] else ""
    return f"{kind} of {size(limit['declared_bytes'])}, {limit['policy']}{state}"


def job_queues(usage: Status, standalone: bool) -> list[str]:
    """Return the table of the job queues, nothing without any."""
    rows = [
        (
            *(f"db{it['database']}", _name(it), it["library"], _count(it["waiting"]), _oldest(it)),
            *map(_count, (it["active"], it["scheduled"], it["failed"])),
            _workers(it),
            *map(_count, (it["in_per_minute"], it["out_per_minute"])),
            _remark(it),
        )
        for it in usage["job_queues"]
    ]
    first = 0 if standalone else 1  # Cluster mode has no column for the database.
    omitted = usage["omitted_queues"]
    table = columns(_QUEUE_TITLES[first:], [row[first:] for row in rows]) if rows else []
    if omitted:
        more = f"at least {counted(omitted, 'more queue', grouped=True)} with jobs"
        table.append(f"{more} cannot be watched: name one with `eraft queues watch`")
    return table


def dead_jobs(usage: Status, standalone: bool) -> list[str]:
    """Return a line with the reason for each queue that has dead jobs."""
    lines = []
    for it in usage["job_queues"]:
        if it.get("dead"):
            where = f" in db{it['database']}" if standalone else ""
            jobs = counted(it["dead"], "dead job", grouped=True)
            lines.append(f"{_name(it)}{where} has {jobs}: {it['dead_why']}")
    if omitted := usage["omitted_dead_jobs"]:
        jobs = counted(omitted, "more dead job", grouped=True)
        lines.append(f"at least {jobs} cannot be listed: see docs/runbooks/jobs-dead.md")
    return lines


def _count(number: int | None) -> str:
    return "-" if number is None else f"{number:,}"


def _oldest(queue: Status) -> str:
    """Return the age of the oldest job, with `>=` if that job was there before the first sample."""
    if not (queue["waiting"] or queue["oldest_s"]):
        return "-"
    return (">=" if queue["oldest_predates_history"] else "") + duration(queue["oldest_s"])


def _workers(queue: Status) -> str:
    """Return the number of workers. If that is unknown, count the blocked commands as `idle`."""
    if queue["workers"] is None and queue["idle_workers"]:
        return f"{queue['idle_workers']:,} idle"
    return _count(queue["workers"])


def _remark(queue: Status) -> str:
    dead = f"{count:,} DEAD" if (count := queue.get("dead")) else ""
    return ", ".join(filter(None, (_condition(queue), dead)))


def _condition(queue: Status) -> str:
    if queue["stuck_s"] is not None:
        abandoned = f", {count:,} abandoned" if (count := queue.get("abandoned")) else ""
        return f"STUCK for {duration(queue['stuck_s'])}{abandoned}"
    if queue["old"]:
        return "OLD JOBS"
    if queue["paused"]:
        return "paused"
    # A shared row has the keys that all queues of a library have in common.
    return "shared" if queue["shared"] else ""


def _collections(usage: Status, standalone: bool) -> list[str]:
    rows = [
        (
            *(f"db{it['database']}", _name(it), it["type"], f"{it['length']:,}"),
            f"{it['per_minute']:+,}" if it["per_minute"] else "0",
        )
        for it in usage["queues"]
        if not it.get("has_jobs")
    ]
    titles = ("database", "largest collections", "type", "length", "per minute")
    first = 0 if standalone else 1  # Cluster mode has no column for the database.
    return columns(titles[first:], [row[first:] for row in rows]) if rows else []


def _name(it: Status) -> str:
    name: str | None = it["name"]
    if name is None:
        return _HIDDEN
    cut = "..." if len(name) > _NAME_CHARS else ""
    return f'"{name[:_NAME_CHARS]}"{cut}'


def _disks(usage: Status) -> list[str]:
    rows = [
        (
            f"node {it['node_id']}",
            size(it["log_bytes"]),
            size(it["data_bytes"]),
            "-" if it["full_in_s"] is None else duration(it["full_in_s"]),
        )
        for it in usage["disks"]
    ]
    return columns(("disk of", "log", "data", "full in"), rows) if rows else []
