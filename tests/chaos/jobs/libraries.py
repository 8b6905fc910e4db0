"""The job libraries: how their guides' examples get other jobs, and in which keys jobs lie."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace

from redis import Redis

_RQ_WORKER = "$ python -c 'import journal, rq.cli; rq.cli.main()' worker"
"""`rq worker` would import the journal only in the child that runs a job, and so note no pop."""
_RQ_ERRORS = r"^redis\.exceptions\.|could not connect to Redis|Redis connection timeout"


def _age(client: Redis, key: str) -> None:
    """Move the times of a sorted set into the distant past."""
    for member in client.zrange(key, 0, -1):
        client.zadd(key, {member: 1}, xx=True)


def _pass_visibility_timeout(client: Redis) -> None:
    _age(client, "unacked_index")
    client.delete("unacked_mutex")


def _pass_maintenance_interval(client: Redis) -> None:
    _age(client, "rq:wip:default")
    client.delete("rq:clean_registries:default", *client.keys("rq:wip:default:*"))  # locks
    for job in client.lrange("rq:queue:default:intermediate", 0, -1):
        client.set(b"rq:queue:default:intermediate:first_seen:" + job, 1)


def _celery_results(client: Redis, jobs: Sequence[str]) -> list[object]:
    stored = client.mget([f"celery-task-meta-{it}" for it in jobs])
    return [it and json.loads(it)["result"] for it in stored]


@dataclass(frozen=True)
class Library:
    guide: str
    edit: tuple[str, str]
    """A text of the guide and its replacement, with which the worker runs the jobs of a run."""
    producer: str
    kinds: tuple[str, ...]
    errors: str
    """A pattern for the lines in which a worker logs an error of its client."""
    waiting: tuple[str, ...]
    """The keys from which running workers take jobs within seconds."""
    recovered: tuple[str, ...] = ()
    """The keys from which the library takes jobs back only after a long time."""
    failed: tuple[str, ...] = ()
    """The keys in which jobs stay until an operator requeues them."""
    pass_time: Callable[[Redis], None] = lambda _: None
    """Makes that long time seem over to a worker that starts."""
    results: Callable[[Redis, Sequence[str]], Sequence[object]] | None = None
    """Returns the stored result of each job, which should be the job's name."""


_RQ = Library(
    guide="rq",
    edit=("$ rq worker", f"{_RQ_WORKER} default"),
    producer="python rq_jobs.py",
    kinds=("plain", "retried"),
    errors=_RQ_ERRORS,
    waiting=("rq:queue:default",),
    recovered=("rq:queue:default:intermediate", "rq:wip:default"),
    failed=("rq:failed:default",),
    pass_time=_pass_maintenance_interval,
)
LIBRARIES = {
    "celery": Library(
        guide="celery",
        edit=("--app tasks worker", "--app tasks worker --include celery_jobs"),
        producer="python celery_jobs.py",
        kinds=("plain", "chained", "retried"),
        errors=r": (ERROR|CRITICAL)/|Connection to broker lost",
        waiting=("celery",),
        recovered=("unacked",),
        pass_time=_pass_visibility_timeout,
        results=_celery_results,
    ),
    "sidekiq": Library(
        guide="sidekiq",
        edit=("--require ./jobs.rb", "--require ./sidekiq_jobs.rb"),
        producer="ruby sidekiq_jobs.rb",
        kinds=("plain", "scheduled", "retried"),
        errors=r"WARN: Redis::",
        waiting=("queue:default", "schedule", "retry"),
        failed=("dead",),
    ),
    "rq": _RQ,
    # With several queues, RQ pops with BLPOP instead of BLMOVE.
    "rq-two-queues": replace(_RQ, edit=("$ rq worker", f"{_RQ_WORKER} high default")),
    "bullmq": Library(
        guide="bullmq",
        edit=("job.data.x + job.data.y", 'require("./bullmq_jobs").work(job.id)'),
        producer="node bullmq_jobs.js",
        kinds=("plain", "scheduled", "retried"),
        errors=r"^\w*Error\b",
        waiting=("bull:sums:wait", "bull:sums:delayed"),
        recovered=("bull:sums:active",),
        failed=("bull:sums:failed",),
    ),
    "huey": Library(
        guide="rq",
        edit=("$ rq worker", "$ python -m huey.bin.huey_consumer huey_jobs.huey #"),
        producer="python huey_jobs.py",
        kinds=("plain",),
        errors=r"^redis\.exceptions\.",
        waiting=("huey.redis.jobs",),
    ),
}

_READS = {
    b"none": lambda *_: [],
    b"list": lambda client, key: client.lrange(key, 0, -1),
    b"zset": lambda client, key: client.zrange(key, 0, -1),
    b"hash": Redis.hvals,
}


def jobs_in(client: Redis, keys: Iterable[str]) -> dict[str, str]:
    """Return the key in which each job lies. All libraries store a job's name as plain text."""
    return {
        job.decode(): key
        for key in keys
        for element in _READS[client.type(key)](client, key)
        for job in re.findall(rb"job-\d+", element)
    }
