"""`eraft queues` with real Sidekiq workers: their held jobs, and the hint for stock ones."""

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from redis import Redis

from tests.cli.local import eraft, wait_until
from tests.clients import sidekiq
from tests.clients.application import end_group
from tests.clients.library import HERE, Missing
from tests.cluster.nodes import Cluster, running
from tests.jobs import payloads

pytestmark = pytest.mark.downloads


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    with running(tmp_path / "cluster", "--mode", "standalone", "--patience-s", 60) as cluster:
        yield cluster


@pytest.mark.parametrize("major", [7, 8])
def test_held_jobs_are_found_and_only_a_stock_worker_gets_a_hint(cluster, tmp_path, major) -> None:
    try:
        variables = os.environ | sidekiq.install(tmp_path, major) | {"URL": cluster.url()}
    except Missing as why:
        pytest.skip(str(why))
    shutil.copy(HERE / "job_programs/sidekiq_faults.rb", tmp_path / "worker.rb")
    (tmp_path / "stall").touch()

    def queues(*words: str) -> subprocess.CompletedProcess[str]:
        return eraft("queues", *words, "--dir", cluster.directory)

    def start(**more: str) -> None:
        command = ["sidekiq", "--require", "./worker.rb", "--concurrency", "2"]
        worker = subprocess.Popen(command, cwd=tmp_path, env=variables | more, process_group=0)
        stack.callback(end_group, worker)

    def is_sampled_after_a_second_heartbeat() -> bool:
        listed = json.loads(queues("--json").stdout)
        assert listed["hints"] == []
        # The sum counts the scheduled job only in a sample after that heartbeat.
        for process in client.smembers("processes"):
            info, beat = client.hmget(process, "info", "beat")
            if float(beat) - json.loads(info)["started_at"] > 5:
                client.zadd("schedule", {payloads.sidekiq(): 2**40})
        return any(it["scheduled"] for it in listed["queues"])

    with ExitStack() as stack, Redis.from_url(cluster.url()) as client:
        fields = {"class": "Work", "queue": "default"}
        client.sadd("queues", "default")  # as each push of Sidekiq does
        client.lpush("queue:default", *(payloads.sidekiq(it, jid=it, **fields) for it in "ab"))
        start(CAPSULE="another")
        wait_until(is_sampled_after_a_second_heartbeat, "the worker is no longer new")
        shown = queues("show", "default", "--state", "active")
        assert shown.stderr == "2 jobs\n"
        assert sorted(shown.stdout.splitlines()) == [f'active  {it}  Work  ["{it}"]' for it in "ab"]
        assert queues("find", "default", '["b"]').stderr == "found 1 job in 3\n"
        start(STOCK="1")
        wait_until(lambda: "without eraft's fetch class" in queues().stderr, "it gives the hint")
        assert queues().returncode == 0
