"""The hints of `eraft queues`: settings that a job library still needs so as to lose no job."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from eraft import limits
from eraft.diagnosis.advice import listed
from eraft.jobs.libraries.sidekiq import Sidekiq
from eraft.tools.cluster_client.status_report import Status

NEED_PATIENCE: Final = frozenset(
    ("bull", "bullmq", "celery", "dramatiq", "huey", "laravel", "rq", "sidekiq")
)
"""The libraries whose guides ask for `patience_s`."""


def find(usage: Status, *, standalone: bool, nodes: int) -> list[str]:
    """Return the hints for a cluster. `nodes` is its number of nodes."""
    found = [*_of_sidekiq(usage, standalone)]
    if nodes > 1:  # a single node has no others for which its clients could wait
        found += _of_patience(usage)
    return found


def _of_sidekiq(usage: Status, standalone: bool) -> Iterator[str]:
    queues = (it for it in usage["job_queues"] if it["library"] == Sidekiq.name)
    for database in sorted({it["database"] for it in queues if it.get("unprotected_workers")}):
        where = f" in db{database}" if standalone else ""
        yield (
            f"Sidekiq runs{where} without eraft's fetch class, so a worker that crashes loses its"
            " jobs. `eraft sidekiq-fetch` prints the class: see docs/guides/sidekiq.md"
        )


def _of_patience(usage: Status) -> Iterator[str]:
    libraries = sorted({it["library"] for it in usage["job_queues"]} & NEED_PATIENCE)
    if libraries and usage["impatient_nodes"]:
        yield (
            f"`patience_s` is not set on {listed('node', usage['impatient_nodes'])}, so workers of"
            f" {', '.join(libraries)} can drop jobs in an outage. Set it to {limits.PATIENCE_S}:"
            " see docs/reference/clients.md#patience-for-job-libraries"
        )
