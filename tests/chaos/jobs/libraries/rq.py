"""RQ in the runs of job libraries."""

from dataclasses import replace

from redis import Redis

from tests.chaos.jobs.library import Library, backdate
from tests.clients.guide import install_python

_WORKER = "$ python -c 'import journal, rq.cli; rq.cli.main()' worker"
"""`rq worker` would import the journal only in the child that runs a job, and so note no pop."""


def _pass_maintenance_interval(client: Redis) -> None:
    backdate(client, "rq:wip:default")
    client.delete("rq:clean_registries:default", *client.keys("rq:wip:default:*"))  # locks
    for job in client.lrange("rq:queue:default:intermediate", 0, -1):
        client.set(b"rq:queue:default:intermediate:first_seen:" + job, 1)


LIBRARY = Library(
    guide="rq",
    install=install_python,
    edits={"$ rq worker": f"{_WORKER} default"},
    producer="python rq_jobs.py",
    kinds=("plain", "retried"),
    errors=r"^redis\.exceptions\.|could not connect to Redis|Redis connection timeout",
    waiting=("rq:queue:default",),
    recovered=("rq:queue:default:intermediate", "rq:wip:default"),
    failed=("rq:failed:default",),
    pass_time=_pass_maintenance_interval,
)
TWO_QUEUES = replace(LIBRARY, edits={"$ rq worker": f"{_WORKER} high default"})
"""With several queues, RQ pops with BLPOP instead of BLMOVE."""
