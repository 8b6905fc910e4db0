"""The job queues of a whole cluster, as one user may see them.

Each leader reports the queues and the dead lists of its own groups. This module merges the reports
into one `Row` for each queue, and turns a row into JSON. It hides the names of keys that the user
may not read. `usage/view.py` and `job_pages.py` show the rows, and `QueueSampler` learns from them.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from eraft import limits, quoting
from eraft.diagnosis.job_records import DeadList, Figures, JobQueue, Jobs
from eraft.jobs import dead_jobs
from eraft.jobs.declaration import Layout, QueueId
from eraft.jobs.libraries import LIBRARIES, layout_of
from eraft.jobs.libraries.unknown import UNKNOWN, refilled_by
from eraft.shardkv.permissions import Permissions


class Row(NamedTuple):
    """A queue, and the node that reports it."""

    node_id: int
    id: QueueId
    layout: Layout
    record: JobQueue
    dead_lists: tuple[DeadList, ...] = ()

    @property
    def dead(self) -> int:
        """The number of its dead jobs."""
        return sum(it.jobs for it in self.dead_lists)

    @property
    def identity(self) -> tuple[int, str, bytes]:
        """The database, the library and the shown name."""
        return self.record.database, self.id.library, self.layout.name


def fields_of(queue: QueueId) -> tuple[str, str, str | None, str]:
    """Return a queue as its record has it."""
    name = None if queue.name is None else queue.name.decode("latin-1")
    return queue.library, queue.prefix.decode("latin-1"), name, queue.variant.decode("latin-1")


def _id_of(record: JobQueue | DeadList) -> QueueId | None:
    """Return the queue of a record, None if only a later release knows its library."""
    if record.library not in LIBRARIES:
        return None
    return QueueId.from_fields(record.library, record.prefix, record.name, record.variant)


def text_of(name: bytes) -> str:
    """Return a name as text, with the escapes that redis-cli reads."""
    # Backticks mark commands in the texts of problems.
    return quoting.escaped(name).replace("`", "\\x60")


def may_read(reader: Permissions | None, key: bytes) -> bool:
    """Return whether a user may see a key's name. None is a member of the cluster, who sees all."""
    if reader is None or reader.every_key or reader.reads_every_key:
        return True
    return bool(reader.readable([key]))


def merged(reports: Mapping[int, Jobs]) -> list[Row]:
    """Return each queue once, those with problems first, and then by database and library."""
    rows: dict[tuple[int, str, bytes], Row] = {}
    for node_id, jobs in reports.items():
        for record in jobs.queues:
            if (queue := _id_of(record)) is not None:
                row = Row(node_id, queue, layout_of(queue), record)
                rows[row.identity] = max(rows.get(row.identity, row), row, key=_freshness)
    # A group that does not know a named queue watches that name as the key of an unknown queue.
    # Drop such a row if a library's queue has the name, unless the key is really in use.
    for as_key in {(number, UNKNOWN, name) for number, library, name in rows if library != UNKNOWN}:
        if as_key in rows and _is_unused(rows[as_key].record):
            del rows[as_key]
    return sorted((rows[it] for it in sorted(rows)), key=_urgency)


def with_dead_jobs(reports: Mapping[int, Jobs], standalone: bool) -> list[Row]:
    """Return the `merged` queues with their dead lists, and a row for each other dead list."""
    rows = {it.identity: it for it in merged(reports)}
    dead_lists = _merged_dead_lists(reports)
    if not dead_lists:
        return list(rows.values())
    # The queue of each key from which jobs are popped. A library's queue beats an unknown one.
    owners = {
        (row.record.database, it.key): row
        for row in sorted(rows.values(), key=lambda it: it.id.library != UNKNOWN)  # the last wins
        for it in dead_jobs.origins_in(row.layout, standalone=standalone)
    }
    for node_id, dead in dead_lists:
        origin = dead.origin.encode("latin-1")
        row = owners.get((dead.database, origin)) or _unwatched(node_id, dead, _id_of(dead))
        row = rows.get(row.identity, row)
        if not has_origin(row.layout, origin, standalone):  # its name is that of another queue
            row = _unwatched(node_id, dead, None)
        rows[row.identity] = row._replace(dead_lists=(*row.dead_lists, dead))
    return sorted((rows[it] for it in sorted(rows)), key=_urgency)


def has_origin(layout: Layout, origin: bytes, standalone: bool) -> bool:
    """Return whether the jobs that were set aside from a key count as those of a queue."""
    return any(it.key == origin for it in dead_jobs.origins_in(layout, standalone=standalone))


def _merged_dead_lists(reports: Mapping[int, Jobs]) -> list[tuple[int, DeadList]]:
    """Return the newest sample of each dead list, with the node that reports it."""
    found = [(node_id, it) for node_id, jobs in reports.items() for it in jobs.dead_lists]
    found.sort(key=lambda it: it[1].sampled_ms)
    return list({(it.database, it.origin): (node_id, it) for node_id, it in found}.values())


def _unwatched(node_id: int, dead: DeadList, queue: QueueId | None) -> Row:
    """Return the row of a queue of which only dead jobs are known."""
    queue = queue or refilled_by(dead.origin.encode("latin-1"), None)
    record = JobQueue(
        dead.database,
        *fields_of(queue),
        gid=0,
        applied=0,
        sampled_ms=dead.sampled_ms,
        is_named=False,
        max_age_s=limits.QUEUE_MAX_AGE_S,
        figures=Figures(),
    )
    return Row(node_id, queue, layout_of(queue), record)


def _freshness(row: Row) -> int:
    """Return the time of a row's sample. After an election, two nodes report the same queue."""
    return row.record.sampled_ms


def _is_unused(record: JobQueue) -> bool:
    return not (record.figures.waiting or record.figures.idle_workers)


def _urgency(row: Row) -> tuple[bool, int, int, int, str, bool]:
    """Return the sort key that puts queues with problems first, the longest one at the top."""
    record = row.record
    has_problem = record.stuck_s is not None or record.is_old
    waiting = (record.figures.waiting or 0) if has_problem else 0
    return (
        not has_problem,
        -waiting,
        -row.dead,
        record.database,
        record.library,
        record.name is None,
    )


def described(row: Row, reader: Permissions | None, now_ms: int) -> dict[str, Any]:
    """Return the JSON of a queue. Its name and key are None if the user may not read that key."""
    record = row.record
    is_readable = may_read(reader, row.layout.key)
    reasons = sorted({it for dead in row.dead_lists for it in dead.reasons})
    dead_ms = min((it.since_ms for it in row.dead_lists if it.since_ms), default=None)
    return {
        "database": record.database,
        "name": text_of(row.layout.name) if is_readable else None,
        "key": text_of(row.layout.key) if is_readable else None,
        "library": record.library,
        "shared": record.name is None,
        **record.figures._asdict(),
        "abandoned": record.abandoned.jobs,
        "abandoned_s": record.abandoned.age_s,
        "dead": row.dead,
        "dead_s": None if dead_ms is None else max(now_ms - dead_ms, 0) // 1000,
        "dead_reasons": reasons,
        "dead_why": dead_jobs.in_words(reasons) if row.dead else None,
        "unprotected_workers": record.unprotected_workers,
        "named": record.is_named,
        "max_age_s": record.max_age_s,
        "stuck_s": record.stuck_s,
        "old": record.is_old,
        "node_id": row.node_id,
        "sample_age_s": max(now_ms - record.sampled_ms, 0) // 1000,
        "layout": fields_of(row.id) if is_readable else None,
    }
