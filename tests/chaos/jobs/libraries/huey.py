"""huey in the runs of job libraries."""

from dataclasses import replace

from redis import Redis

from tests.chaos.jobs.library import Library, backdate
from tests.clients.guide import install_python


def _end_leases(client: Redis) -> None:
    backdate(client, "huey.leases.sums")


LIBRARY = Library(
    guide="huey",
    install=install_python,
    edits={"tasks.huey": "huey_jobs.huey"},
    producer="python huey_jobs.py",
    kinds=("plain", "scheduled", "retried"),
    errors=r"^redis\.exceptions\.",
    waiting=("huey.redis.sums", "huey.schedule.sums"),
    recovered=("huey.lease_items.sums",),
    routes=("balancer",),
    pass_time=_end_leases,
)
WITHOUT_ACKS = replace(
    LIBRARY,
    edits={**LIBRARY.edits, ", acks=True": "", "storage_class=Storage, ": ""},
    recovered=(),
)
"""With huey's defaults, in which consumers and the scheduler take tasks and keep no copy."""
