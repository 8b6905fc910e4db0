"""The figures of each library's queue equal those of its own API, and its jobs can be found."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from redis import Redis

from eraft.tools.cluster_client import admin
from tests.cli.local import eraft, wait_until
from tests.clients import sidekiq
from tests.clients.application import end_group
from tests.clients.job_libraries import NAMES, JobLibrary
from tests.clients.library import HERE, Missing
from tests.cluster.nodes import Cluster, running
from tests.docs.pages import ROOT
from tests.jobs import payloads

STATES = ("waiting", "active", "scheduled", "failed")
WAITING = [f"plain-{n}" for n in range(11)]
WANTED = "plain-Müller-4711"
UNKNOWN = {
    "celery": {"scheduled", "failed"},
    "dramatiq": {"workers"},
    "huey": {"active", "failed", "workers"},
    "arq": {"failed", "workers"},
    "bullmq": {"workers"},
    "bull": {"workers"},
    "laravel": {"failed", "workers"},
}
SHOWN_AS = {"arq": "arq:queue", "laravel": "shop-mail"}
UNTRACED = ("huey", "arq", "sidekiq")
"""The libraries that do not store whether the worker of a job lives."""

pytestmark = pytest.mark.downloads


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", str(ROOT / "tests/cluster/impatient"), prepend=os.pathsep)
        with running(tmp_path_factory.mktemp("counts") / "c", "--mode", "standalone") as cluster:
            patch.undo()
            yield cluster


def rows_of(cluster: Cluster, database: int) -> list[dict]:
    usage = admin.ask(cluster.node("n2")["admin"], "STATUS", "USAGE")
    return [it for it in usage["job_queues"] if it["database"] == database]


def figures_of(rows: list[dict]) -> dict[str, int]:
    """Return the known figures of a queue, with those of the keys that it shares."""
    known = {name: it[name] for it in rows for name in (*STATES, "workers") if it[name] is not None}
    return known | {"unfinished": sum(known.get(it, 0) for it in STATES[:3])}


@pytest.mark.parametrize("name", NAMES)
def test_a_queue_is_shown_as_its_library_counts_it(cluster: Cluster, tmp_path: Path, name) -> None:
    database = NAMES.index(name)
    try:
        library = JobLibrary(name, tmp_path, cluster.url("n1", database))
    except Missing as why:
        pytest.skip(str(why))
    with library:
        library.start_worker()
        library.send("doomed-1", "doomed-2", "later-1", "later-2", "later-3")
        wait_until(lambda: len(library.events("began")) == 2, "the doomed jobs have run")
        library.send("hanging")
        wait_until(lambda: len(library.events("began")) == 3, "the worker is busy")
        library.send(*WAITING, WANTED)

        def agrees() -> bool:
            own, shown = library.counts(), figures_of(rows_of(cluster, database))
            print(own, shown)
            held = 2 if name == "dramatiq" else 1  # its busy worker soon prefetches another job
            return own.items() <= shown.items() and shown.get("active", 1) >= held

        wait_until(agrees, "the counts agree")
        rows = rows_of(cluster, database)
        shown, (queue,) = figures_of(rows), [it for it in rows if not it["shared"]]
        assert (queue["library"], queue["name"]) == (name, SHOWN_AS.get(name, "mail"))
        assert {*STATES, "workers"} - shown.keys() == UNKNOWN.get(name, set())
        assert shown["waiting"] >= len(WAITING) - 1  # some libraries prefetch
        assert (shown.get("scheduled", 3), shown.get("failed", 2)) == (3, 2)
        if name != "huey":  # a busy worker of the others shows life
            wait_until(lambda: is_attended(cluster, database), "the worker shows life")
        where = "--dir", cluster.directory, "--database", database, "--json"
        (job,) = json.loads(eraft("queues", "find", queue["name"], "Müller", *where).stdout)["jobs"]
        assert (job["state"], WANTED in job["text"]) == ("waiting", True)
        if job["id"]:
            by_id = eraft("queues", "find", queue["name"], job["id"], *where)
            assert job in json.loads(by_id.stdout)["jobs"]
        assert own_row(cluster, database)["abandoned"] == (None if name in UNTRACED else 0)

    def is_abandoned() -> bool:
        held = queue["active"] + (queue["scheduled"] if name == "dramatiq" else 0)
        return own_row(cluster, database)["abandoned"] == held > 0

    if name == "laravel":  # its workers renew nothing, so let the hour of `retry_after` pass
        with Redis.from_url(cluster.url("n1", database)) as client:
            reserved = queue["key"] + ":reserved"
            client.zincrby(reserved, -3600, *client.zrange(reserved, 0, -1))
    if name not in UNTRACED:
        wait_until(is_abandoned, "the killed worker's jobs are abandoned")


def test_the_working_lists_of_sidekiq_have_its_jobs_in_progress(cluster: Cluster, tmp_path) -> None:
    database = len(NAMES)
    try:
        variables = os.environ | sidekiq.install(tmp_path) | {"URL": cluster.url("n1", database)}
    except Missing as why:
        pytest.skip(str(why))
    shutil.copy(HERE / "job_programs/sidekiq_faults.rb", tmp_path / "worker.rb")
    (tmp_path / "stall").touch()

    def shows(**figures: int) -> bool:
        return any(figures.items() <= it.items() for it in rows_of(cluster, database))

    with Redis.from_url(variables["URL"]) as client:
        fields = {"class": "Work", "queue": "default"}
        client.lpush("queue:default", *(payloads.sidekiq(it, jid=it, **fields) for it in "abc"))
        command = ["sidekiq", "--require", "./worker.rb", "--concurrency", "2"]
        worker = subprocess.Popen(command, cwd=tmp_path, env=variables, process_group=0)
        try:
            wait_until(lambda: shows(waiting=1, active=2, workers=1, abandoned=0), "it is busy")
        finally:
            end_group(worker)
        client.delete(*client.smembers("processes"))  # the heartbeat would expire in a minute
    wait_until(lambda: shows(waiting=1, active=2, workers=0, abandoned=2), "its jobs are abandoned")


def own_row(cluster: Cluster, database: int) -> dict:
    (queue,) = (it for it in rows_of(cluster, database) if not it["shared"])
    return queue


def is_attended(cluster: Cluster, database: int) -> bool:
    queue = own_row(cluster, database)
    return queue["oldest_s"] >= 6 and queue["unattended_s"] == 0
