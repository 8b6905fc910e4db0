"""A FLUSHDB is undone under a Celery worker, while the tool and the leader die at each step."""

import itertools
from pathlib import Path

import pytest
from redis import Redis

from eraft.cli.main import main
from eraft.tools.backup import replay_request
from eraft.tools.times import now_ms
from tests.cli.local import wait_until
from tests.clients.job_libraries import JobLibrary
from tests.clients.library import Missing
from tests.cluster.archives import Archiver, interrupt_at, ok
from tests.cluster.nodes import running

pytestmark = pytest.mark.downloads

JOBS = [f"job-{n}" for n in range(1, 9)]


def test_each_job_runs_and_no_other_database_notices(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(replay_request, "BATCH_COMMANDS", 1)
    with running(tmp_path / "site", "--mode", "standalone") as site:
        archiver, gid = Archiver(site, tmp_path / "archive"), site.group_of(3)
        archiver.wait_for()
        try:
            celery = JobLibrary("celery", tmp_path, site.url("n1", 3))
        except Missing as why:
            pytest.skip(str(why))
        with celery, Redis.from_url(site.url("n1", 3)) as own:
            celery.send(*JOBS)
            own.flushdb()
            celery.start_worker()
            archiver.wait_for(now_ms())
            position = ok("archive", "log", archiver.url, "--command", "FLUSHDB").split()[1]
            ok("archive", "extract", archiver.url, tmp_path / "before", "--before", position)
            wait_until(lambda: own.info("clients")["blocked_clients"], "the worker waits")
            restore = ["backup", "restore", str(tmp_path / "before"), "--database", "3"]
            restore += ["--replace", "--dir", str(site.directory)]

            def kill_leader() -> None:
                site.do("kill", leader := site.wait_for_leader(gid))
                other = next(it for it in site.names() if it != leader)
                with Redis.from_url(site.url(other, 4), retry=None) as neighbour:
                    assert neighbour.incr("count") == step + 1

            for step in itertools.count():
                (celery.directory / "journal").write_text("")
                with monkeypatch.context() as patch:
                    interrupt_at(patch, step, kill_leader)
                    is_done = main(restore) == 0
                site.do("start")
                assert is_done or main(restore) == 0
                wait_until(lambda: {*JOBS} <= {*celery.events("done")}, "all jobs have run")
                if is_done:
                    break
        assert step >= 10
        archiver.stop()
        assert "all replayed" in ok("archive", "verify", archiver.url, "--replay")
