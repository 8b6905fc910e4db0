"""Sidekiq in the runs of job libraries."""

from pathlib import Path

from tests.chaos.jobs.library import Library
from tests.clients.library import require


def _install(_: Path) -> dict[str, str]:
    require("sidekiq")
    return {}


LIBRARY = Library(
    guide="sidekiq",
    install=_install,
    edit=("--require ./jobs.rb", "--require ./sidekiq_jobs.rb"),
    producer="ruby sidekiq_jobs.rb",
    kinds=("plain", "scheduled", "retried"),
    errors=r"WARN: Redis::",
    waiting=("queue:default", "schedule", "retry"),
    failed=("dead",),
)
