"""The guide for Celery without eraft's file. The tests of all guides cover the one with it."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.chaos.cluster import BALANCER
from tests.chaos.jobs.libraries.celery import STOCK
from tests.chaos.jobs.report import Scenario
from tests.chaos.jobs.run import FOR_GOOD, Step, run, started
from tests.chaos.privileges import real
from tests.clients.celery_workers import BREAK_A_DECLARATION, App
from tests.clients.guide import OUTAGE_S, PRODUCTION, Guide, read, skipping

pytestmark = pytest.mark.downloads


def test_the_first_example_works_on_one_node(eraft_url: str, tmp_path: Path) -> None:
    text, _, _ = read(STOCK.guide).partition(PRODUCTION)
    hosts = {"127.0.0.1": eraft_url.removeprefix("redis://")}
    with skipping(), Guide(text, tmp_path, hosts, STOCK.install(tmp_path)) as guide:
        guide.start_workers()
        guide.check()


def test_a_task_is_sent_although_the_connection_breaks_in_a_declaration(
    eraft_url, tmp_path
) -> None:
    (policy,) = re.findall(r"(?m)^task_publish_retry_policy = .*", read(STOCK.guide))
    code = f"from faults import *\nfrom redis import ResponseError\napp.conf.{policy}\n"
    with App(tmp_path, eraft_url.removeprefix("redis://")) as app:
        result = app.run(f"{code}{BREAK_A_DECLARATION}work.delay('a')", is_stock=True)
        assert result.stdout == "broken\n"
        assert app.client.llen("celery") == 1, result.stderr


@real
@pytest.mark.parametrize("route", STOCK.routes)
def test_all_jobs_run_without_the_master_or_a_majority(tmp_path: Path, route: str) -> None:
    plan = [
        Step("kill", True, FOR_GOOD),
        Step("away", True, FOR_GOOD),
        Step("lose_majority", True, OUTAGE_S),
    ]
    with skipping():
        report = run(tmp_path, Scenario("celery-stock", route), plan, 180, seed=1)
    assert (report.stuck, report.lost, report.set_aside) == ("", [], {}), report.details()


@real
def test_a_run_tells_a_job_that_is_set_aside_from_a_lost_one(tmp_path: Path) -> None:
    def set_a_job_aside() -> None:
        trial.kill_busy_workers()
        with trial.servers.connect() as client:
            client.lpush("eraft:dead:celery", *client.hvals("unacked"))
            client.delete("unacked", "unacked_index")

    scenario = Scenario("celery-stock", "sentinels", kinds=("plain",))
    with skipping(), started(tmp_path, scenario, 1, BALANCER) as trial:
        report = trial.run([set_a_job_aside])
    assert (report.stuck, report.lost) == ("", [])
    assert [*report.set_aside.values()] == ["eraft:dead:celery"]


@real
def test_a_job_that_is_sent_to_a_dead_machine_runs_once_and_soon(tmp_path: Path) -> None:
    with skipping(), started(tmp_path, Scenario("celery-stock", "sentinels"), 1, BALANCER) as trial:
        report = trial.run([trial.lose_idle_machine])
    assert (report.stuck, report.lost, report.set_aside) == ("", [], {}), report.details()
    assert (report.late, report.twice()) == ([], [])
