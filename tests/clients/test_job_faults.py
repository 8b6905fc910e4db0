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
OUTAGES = [Step("cut_off", True, 6.0), Step("lose_majority", True, LONG_S)]
"""The first is long enough for errors, and too short for the other nodes to return jobs."""
PLANNED = ("move", "rolling_restart")
GUIDED = ("celery", "sidekiq", "rq", "bullmq")
REFUSING = ("cut_off", "lose_majority")
"""The faults in which a node answers with errors, unless it has patience."""

pytestmark = [pytest.mark.downloads, real]


def tried(directory: Path, scenario: Scenario, plan: Sequence[Step], batch: int = 60) -> Report:
    try:
        report = run(directory, scenario, plan, batch * len(plan), seed=1)
    except Missing as why:
        pytest.skip(str(why))
    print(*report.details(), report.row(), sep="\n")
    assert not report.stuck
    return report


def check_losses(report: Report) -> None:
    """Allow only the loss that README names: Sidekiq drops a job whose retry is refused."""
    refused = [it.batch for it in report.rounds if it.fault in REFUSING]
    for job in report.lost:
        last = max(report.journal.events[job], key=lambda it: (it.text != "acknowledged", it.at_s))
        assert (report.scenario.library, last.text) == ("sidekiq", "failed as planned"), job
        assert any(job in report.journal.acknowledged[it] for it in refused), job


@pytest.mark.parametrize("name", BUSY)
def test_each_job_runs_whichever_node_fails(tmp_path: Path, name: str) -> None:
    report = tried(tmp_path, Scenario(name, "sentinels"), PLAN + OUTAGES)
    check_losses(report)
    for it in report.rounds:
        may_double = it.hits_clients and it.fault not in PLANNED
        twice = [job for job in report.twice(it.batch) if not report.was_requeued(job)]
        assert len(twice) <= (WORKERS * BUSY[name] + 1) * may_double, it.name  # 1 of the producer


@pytest.mark.parametrize("name", [*GUIDED, "rq-two-queues"])
def test_each_job_runs_behind_the_balancer(tmp_path: Path, name: str) -> None:
    plan = [Step("kill", True, SHORT_S), Step("away", True, LONG_S), OUTAGES[0]]
    check_losses(tried(tmp_path, Scenario(name, "balancer"), plan))


@pytest.mark.parametrize("name", GUIDED)
def test_with_patience_no_library_notices_an_outage(tmp_path: Path, name: str) -> None:
    report = tried(tmp_path, Scenario(name, "sentinels", 60), OUTAGES)
    assert (report.lost, report.without_result, report.errors, report.exits) == ([], {}, 0, 0)


def test_sidekiq_drops_a_job_whose_retry_redis_refuses(tmp_path: Path) -> None:
    """About two of three faults meet a job between two commands."""
    plan = [Step("lose_majority", True, SHORT_S)] * 10
    report = tried(tmp_path, Scenario("sidekiq", "redis"), plan, 600)
    assert any(line.endswith("failed as planned; in no key") for line in report.details())
