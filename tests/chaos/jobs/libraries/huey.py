"""huey in the runs of job libraries."""

from tests.chaos.jobs.library import Library
from tests.clients.guide import install_python

LIBRARY = Library(
    guide="huey",
    install=install_python,
    edit=("tasks.huey", "huey_jobs.huey"),
    producer="python huey_jobs.py",
    kinds=("plain", "scheduled", "retried"),
    errors=r"^redis\.exceptions\.",
    waiting=("huey.redis.sums", "huey.schedule.sums"),
    routes=("balancer",),
)
