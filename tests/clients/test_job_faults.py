"""Stock job libraries, set up as their guides say, while any node fails, their own too."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from itertools import repeat, takewhile
from pathlib import Path

import pytest

from eraft import limits
from tests.chaos.cluster import BALANCER
from tests.chaos.jobs.application import WORKERS
from tests.chaos.jobs.libraries import GUIDED, LIBRARIES
from tests.chaos.jobs.report import Report, Scenario
from tests.chaos.jobs.run import FOR_GOOD, Step, Trial, run, started
from tests.chaos.privileges import real
from tests.clients.guide import OUTAGE_S, skipping

BUSY = {"celery": 5 * (os.cpu_count() or 1), "rq": 1, "huey": 5, "sidekiq": 11, "bullmq": 1}
"""How many jobs a worker holds at a time. Celery prefetches four for each of its processes. huey
has four threads and a scheduler."""
BOUNDED_KINDS = {"celery": ("plain", "chained", "retried")}
"""A worker can hold any number of Celery's chords."""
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
RECIPES = [(name, route) for name, it in GUIDED.items() for route in it.routes]
REFUSING = ("cut_off", "lose_majority")
"""The faults in which a command fails although the guide's settings repeat it."""
WITHIN_A_CHAIN = "ran a task before its last one"
BEFORE_A_PUSH = ("failed as planned", WITHIN_A_CHAIN)

pytestmark = [pytest.mark.downloads, real]


def guided(name: str, **changes: object) -> Scenario:
    return Scenario(name, LIBRARIES[name].routes[0], **changes)


def tried(directory: Path, scenario: Scenario, plan: Sequence[Step], batch: int = 60) -> Report:
    with skipping():
        return checked(run(directory, scenario, plan, batch * len(plan), seed=1))


def tried_on_workers(directory: Path, scenario: Scenario, harm: Callable[[Trial], None]) -> Report:
    with skipping(), started(directory, scenario, 1, BALANCER) as trial:
        return checked(trial.run([lambda: harm(trial)]))


def checked(report: Report) -> Report:
    print(*report.details(), report.row(), sep="\n")
    assert not report.stuck
    return report


def check_losses(report: Report) -> None:
    """Allow only the loss that Celery's guide names: the next task of a chain cannot be sent."""
    refused = [it.batch for it in report.rounds if it.fault in REFUSING]
    for job in report.lost:
        assert report.scenario.library == "celery", job
        assert last_event(report, job) == WITHIN_A_CHAIN, job
        assert any(job in report.journal.acknowledged[it] for it in refused), job


def last_event(report: Report, job: str) -> str:
    return max(report.journal.events[job], key=lambda it: (it.text != "acknowledged", it.at_s)).text


@pytest.mark.parametrize(("name", "route"), RECIPES)
def test_a_guide_keeps_all_jobs_without_its_master_or_a_majority(tmp_path, name, route) -> None:
    plan = [Step("kill", True, FOR_GOOD), Step("lose_majority", True, OUTAGE_S)]
    assert not tried(tmp_path, Scenario(name, route), plan).lost


@pytest.mark.parametrize("fault", ["away", "pause"])
@pytest.mark.parametrize("name", GUIDED)
def test_a_guide_leaves_a_silent_master(tmp_path: Path, name: str, fault: str) -> None:
    # At a frozen node, Celery waits for a dozen timeouts in turn, as its guide says.
    scenario = guided(name, is_patient=(name, fault) != ("celery", "pause"))
    assert not tried(tmp_path, scenario, [Step(fault, True, FOR_GOOD)]).lost


@pytest.mark.parametrize("name", BUSY)
def test_each_job_runs_whichever_node_fails(tmp_path: Path, name: str) -> None:
    scenario = guided(name, is_patient=False, kinds=BOUNDED_KINDS.get(name, ()))
    report = tried(tmp_path, scenario, PLAN + OUTAGES)
    check_losses(report)
    assert not all(it.hits_clients for it in report.rounds)
    for it in report.rounds:
        may_double = it.hits_clients and it.fault not in PLANNED
        twice = [job for job in report.twice(it.batch) if not report.was_requeued(job)]
        assert len(twice) <= (WORKERS * BUSY[name] + 1) * may_double, it.name  # 1 of the producer


@pytest.mark.parametrize("name", [*GUIDED, "rq-two-queues"])
def test_each_job_runs_behind_the_balancer(tmp_path: Path, name: str) -> None:
    plan = [Step("kill", True, SHORT_S), Step("away", True, LONG_S), OUTAGES[0]]
    assert not tried(tmp_path, Scenario(name, "balancer"), plan).lost


@pytest.mark.parametrize("name", GUIDED)
def test_with_patience_no_library_notices_an_outage(tmp_path: Path, name: str) -> None:
    """The majority is lost twice: by kills before a cut, and without any after it.

    Patience helps only at a node that keeps running. After a cut, a library can have its old
    connections at one node and new ones at another, so no two nodes could be killed.
    """
    report = tried(tmp_path, guided(name), [*OUTAGES[::-1], Step("cut_all", True, LONG_S)])
    assert (report.lost, report.without_result, report.errors, report.exits) == ([], {}, 0, 0)


@pytest.mark.parametrize("name", ["celery", "sidekiq", "rq", "rq-two-queues"])
def test_a_job_that_is_sent_to_a_dead_machine_runs_once_and_soon(tmp_path: Path, name: str) -> None:
    report = tried_on_workers(tmp_path, guided(name), Trial.lose_idle_machine)
    assert (report.lost, report.late, report.twice()) == ([], [], [])


@pytest.mark.parametrize("name", GUIDED)
def test_only_the_library_can_recover_the_job_of_a_dead_worker(tmp_path: Path, name: str) -> None:
    report = tried_on_workers(tmp_path, guided(name), Trial.kill_busy_workers)
    assert (len(report.lost), len(report.late)) == (0, 1)


def test_huey_without_acks_loses_the_job_of_a_dead_worker_with_redis_too(tmp_path: Path) -> None:
    scenario = Scenario("huey-without-acks", "redis", False)
    report = tried_on_workers(tmp_path, scenario, Trial.kill_busy_workers)
    assert [last_event(report, it) for it in report.lost] == ["stalled"]


def test_huey_loses_no_task_when_consumers_die_during_faults(tmp_path: Path) -> None:
    plan = [it._replace(kills_worker=True) for it in (*PLAN[:2], *OUTAGES)]
    report = tried(tmp_path, guided("huey"), plan, 300)
    assert (report.lost, report.kills) == ([], len(plan))


@pytest.mark.parametrize("route", ["sentinels", "redis"])
def test_only_tokens_give_dramatiq_the_jobs_of_a_lost_reply(tmp_path: Path, route: str) -> None:
    plan = [Step("answers_lost", True, 22.0)] * 3  # beyond the timeouts of both clients
    report = tried(tmp_path, Scenario("dramatiq", route, route != "redis"), plan, 300)
    assert (report.lost, bool(report.late)) == ([], route == "redis")


@pytest.mark.parametrize(
    ("name", "kind", "fault"),
    [
        ("celery-stock", "retried", "break_connections"),
        ("celery-native-chords", "chord", "break_connections"),
        ("dramatiq", "retried", "refuse_pushes"),
        ("huey-without-acks", "retried", "lose_majority"),
        ("huey-without-acks", "retried", "refuse_pushes"),
    ],
)
def test_a_job_whose_next_step_fails_is_lost_with_redis_too(tmp_path, name, kind, fault) -> None:
    def dropped() -> list[str]:
        return [it for it in trial.dropped() if last_event(trial.report, it) in BEFORE_A_PUSH]

    with skipping(), started(tmp_path, Scenario(name, "redis", False, kinds=(kind,)), 1) as trial:
        step = Step(fault, True, SHORT_S, is_early=fault == "break_connections")
        harms = repeat(lambda: trial.harm(step, 50), 30)
        # Until the first fault, some jobs are just running.
        checked(trial.run(takewhile(lambda _: not (trial.report.rounds and dropped()), harms)))
        assert dropped()
