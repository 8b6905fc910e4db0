"""The records of job queues that nodes send each other in their reports.

A leader samples the queues of its groups (`node/monitoring/queues/`), and sends these records as
JSON arrays. So the order of their fields is part of the protocol. `write_jobs` and `read_jobs` keep
the format readable for earlier releases.
"""

from __future__ import annotations

from typing import Annotated, Any, Final, NamedTuple

from eraft import limits, schema
from eraft.databases import DATABASES
from eraft.diagnosis.usage_records import DatabaseNumber, Name, Number, read_name
from eraft.errors import ProtocolError
from eraft.schema import array, optional, whole

COHORTS: Final = 24
"""The max number of cohorts in the record of one queue."""
_REASONS: Final = 16
"""The max number of reasons in the record of one dead list."""
_BESIDE: Final = {"abandoned": [None, None], "unprotected_workers": None}
"""The last fields of a `JobQueue`, with their defaults. A report carries each in a list of its own,
because released nodes refuse a longer array for a queue."""


def _read_text(value: object, where: str) -> str:
    if not isinstance(value, str) or len(value) > limits.REPORT_TEXT_CHARS:
        raise ProtocolError(f"{where}: must be a short text, not {schema.short(value)}")
    return value


class Figures(NamedTuple):
    """One sample of a queue. None is unknown. The JSON for users has the names of these fields."""

    waiting: Number = None
    active: Number = None
    scheduled: Number = None
    failed: Number = None
    oldest_s: Number = None
    """A lower bound for the time that a job has waited."""
    oldest_predates_history: bool = False
    """Whether jobs without a timestamp were there before the first sample, and may be much
    older than `oldest_s`."""
    workers: Number = None
    """The live workers, if the library registers them."""
    idle_workers: int = 0
    """The commands that are blocked on the queue."""
    unattended_s: Number = None
    """For how long jobs have waited while none has left, and no worker has shown life."""
    paused: bool = False
    in_per_minute: Number = None
    out_per_minute: Number = None
    failed_per_minute: Number = None

    @property
    def has_jobs(self) -> bool:
        """Whether jobs wait, are overdue, or are in progress."""
        return bool(self.waiting or self.oldest_s or self.active)

    def stuck_s(self, abandoned: Abandoned, max_age_s: int | None) -> int | None:
        """See `JobQueue.stuck_s`."""
        stuck_s = max(self.unattended_s or 0, abandoned.age_s or 0)
        return stuck_s if max_age_s and stuck_s >= limits.QUEUE_STUCK_S else None

    def is_old(self, max_age_s: int | None) -> bool:
        """See `JobQueue.is_old`."""
        return max_age_s is not None and not self.paused and (self.oldest_s or 0) > max_age_s


class Cohort(NamedTuple):
    """A bound on the ages in one key: at least `jobs` jobs have waited for `age_s` or longer."""

    source: int
    """The index of the key in the queue's layout."""
    jobs: int
    age_s: int


class Abandoned(NamedTuple):
    """The jobs that dead workers have held for limits.QUEUE_STUCK_S or more. None is unknown."""

    jobs: Number = None
    age_s: Number = None


class JobQueue(NamedTuple):
    """A queue as its library means it, or the keys that several queues share."""

    database: DatabaseNumber
    library: str
    prefix: Name
    name: Annotated[str | None, optional(read_name)]
    variant: Name
    """`library`, `prefix`, `name` and `variant` form an `eraft.jobs.declaration.QueueId`."""
    gid: int
    applied: int
    """The applied index of the sample."""
    sampled_ms: int
    is_named: bool
    """Whether an operator has named the queue with `eraft queues watch`."""
    max_age_s: Number
    """The longest time that a job should wait. None if an operator has switched the alerts off."""
    figures: Annotated[Figures, schema.Codec(Figures).read_array]
    cohorts: Annotated[tuple[Cohort, ...], array(schema.Codec(Cohort).read_array, COHORTS)] = ()
    """The history of the waiting jobs, for replicas that have just started."""
    abandoned: Annotated[Abandoned, schema.Codec(Abandoned).read_array] = Abandoned()
    unprotected_workers: Number = None
    """The live workers that keep their jobs only in memory, and so lose them in a crash."""

    @property
    def stuck_s(self) -> int | None:
        """How long jobs have been unattended or abandoned.

        The result is None below limits.QUEUE_STUCK_S, and if the queue's alerts are switched off.
        """
        return self.figures.stuck_s(self.abandoned, self.max_age_s)

    @property
    def is_old(self) -> bool:
        """Whether a job has waited for too long, although the queue is not paused."""
        return self.figures.is_old(self.max_age_s)


class DeadList(NamedTuple):
    """The jobs that were set aside from one key of a queue."""

    database: DatabaseNumber
    library: str
    prefix: Name
    name: Annotated[str | None, optional(read_name)]
    variant: Name
    """`library`, `prefix`, `name` and `variant` identify the queue, as far as it is known."""
    origin: Name
    """The key from which the jobs were popped."""
    sampled_ms: int
    jobs: int
    reasons: Annotated[tuple[str, ...], array(schema.name, _REASONS)]
    since_ms: Number = None
    """The earliest time in its records."""


class Jobs(NamedTuple):
    """The queues of the groups that a node leads, or has led a moment ago."""

    queues: Annotated[
        tuple[JobQueue, ...], array(schema.Codec(JobQueue).read_array, limits.QUEUES_REPORTED)
    ] = ()
    omitted: int = 0
    """A lower bound for the number of further queues with waiting jobs."""
    refusal: Annotated[str, _read_text] = ""
    """The reason for which one of these groups refuses pushes, "" if all take them."""
    dead_lists: Annotated[
        tuple[DeadList, ...], array(schema.Codec(DeadList).read_array, limits.DEAD_LISTS_REPORTED)
    ] = ()
    omitted_dead: int = 0
    """A lower bound for the number of jobs in further dead lists."""
    databases: Annotated[tuple[int, ...], array(whole(0, DATABASES - 1), DATABASES)] = ()
    """The databases that have a known queue, and so should have no policy that evicts."""


_JOBS: Final = schema.Codec(Jobs)


def write_jobs(jobs: Jobs) -> dict[str, Any]:
    """Return the fields of a report. Released nodes refuse longer arrays, but skip a new field."""
    released = [it[: -len(_BESIDE)] for it in jobs.queues]
    return {
        "jobs": [released, jobs.omitted, jobs.refusal],
        **{name: [getattr(it, name) for it in jobs.queues] for name in _BESIDE},
        "dead_lists": jobs.dead_lists,
        "omitted_dead": jobs.omitted_dead,
        "queue_databases": jobs.databases,
    }


def read_jobs(report: dict[str, Any], where: str) -> Jobs:
    """Return the queues in a report of this release or an earlier one; ProtocolError."""
    # `rest` is `omitted` and `refusal`. A report without jobs yields None, which is refused.
    released, *rest = schema.sequence(report.get("jobs"), where, len(Jobs._fields)) or [None]
    queues = [
        [*schema.sequence(it, where, len(JobQueue._fields))]
        for it in schema.sequence(released, where, limits.QUEUES_REPORTED)
    ]
    for name, default in _BESIDE.items():
        values = iter(schema.sequence(report.get(name, []), where, len(queues)))
        for queue in queues:
            queue.append(next(values, default))
    dead = report.get("dead_lists", []), report.get("omitted_dead", 0)
    return _JOBS.read_array([queues, *rest, *dead, report.get("queue_databases", [])], where)
