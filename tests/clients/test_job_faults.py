"""Stock job libraries, set up as their guides say, while any node fails, their own too."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

import pytest

from eraft import limits
from tests.chaos.jobs.application import WORKERS
from tests.chaos.jobs.report import Report, Scenario
from tests.chaos.jobs.run import Step, run
from tests.chaos.privileges import real
from tests.clients.library import Missing

JOBS_PER_FAULT = 60
BUSY = {"celery": 5 * (os.cpu_count() or 1), "rq": 1, "huey": 2, "sidekiq": 11, "bullmq": 1}
"""How many jobs a worker holds at a time. Celery prefetches four for each of its processes. huey
shares two connections with its scheduler, and each can have a job in its grace."""
SHORT_S, LONG_S = 2.0, limits.EVICT_FILLED_S + 2
PLAN = [
    Step("kill", True, SHORT_S),
    Step("kill", False, SHORT_S),
    Step("pause", True, LONG_S),
    Step("pause", False, SHORT_S),
    Step("cut_off", True, LONG_S),
    Step("cut_off", False, SHORT_S),
    Step("move", False, 0),
    Step("rolling_restart", True, 0),
    Step("kill", True, LONG_S),
    Step("pause", True, SHORT_S),
]

pytestmark = [pytest.mark.downloads, real]


def tried(directory: Path, scenario: Scenario, plan: Sequence[Step]) -> Report:
    try:
        report = run(directory, scenario, plan, JOBS_PER_FAULT * len(plan), seed=1)
    except Missing as why:
        pytest.skip(str(why))
    print(*report.details(), report.row(), sep="\n")
    return report


@pytest.mark.parametrize("name", BUSY)
def test_each_job_runs_whichever_node_fails(tmp_path: Path, name: str) -> None:
    report = tried(tmp_path, Scenario(name, "sentinels"), PLAN)
    assert report.passed
    for it in report.rounds:
        may_double = it.hits_clients and it.fault not in ("move", "rolling_restart")
        twice = [job for job in report.twice(it.batch) if not report.was_requeued(job)]
        assert len(twice) <= (WORKERS * BUSY[name] + 1) * may_double, it.name  # 1 of the producer
