"""Sidekiq in the runs of job libraries."""

from redis import Redis

from tests.chaos.jobs.library import Library
from tests.clients import sidekiq


def _expire_heartbeats(client: Redis) -> None:
    for process in client.smembers("processes"):
        client.delete(process)


LIBRARY = Library(
    guide="sidekiq",
    install=sidekiq.install,
    edits={"--require ./jobs.rb": "--require ./sidekiq_jobs.rb"},
    producer="ruby sidekiq_jobs.rb",
    kinds=("plain", "scheduled", "retried"),
    errors=r"RedisClient::\w+Error",
    waiting=("queue:default", "schedule", "retry"),
    recovered=("eraft:working|*",),
    failed=("dead",),
    pass_time=_expire_heartbeats,
)
