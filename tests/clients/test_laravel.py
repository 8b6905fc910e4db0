"""Each setting of Laravel's guide, and what happens without it."""

from __future__ import annotations

import signal
import subprocess
from pathlib import Path

import pytest
from redis import Redis

from tests.chaos.jobs.library import backdate
from tests.clients import guide, laravel
from tests.clients.library import ANSWER_S, Missing

QUEUE = "queues:default"
ADD = r"dispatch(new App\Jobs\Add(2, 3))"
KILL = "fn () => posix_kill(getmypid(), SIGKILL)"

pytestmark = pytest.mark.downloads


class App(Redis):
    """A client of the server on which the guide's first example runs."""

    def __init__(self, directory: Path, url: str) -> None:
        address = url.removeprefix("redis://")
        super().__init__("127.0.0.1", int(address.partition(":")[2]))
        try:
            self._variables = guide.environment(laravel.install(directory))
        except Missing as why:
            pytest.skip(str(why))
        text, _, _ = guide.read("laravel").partition(guide.PRODUCTION)
        guide.write_files(guide.with_addresses(text, {"127.0.0.1": address}), directory)
        self._directory = directory
        self.flags = guide.workers(text)[0].partition("queue:work")[2]

    def php(self, code: str, status: int = 0) -> str:
        done = subprocess.run(
            ["php", "-d", "memory_limit=-1", "-r", f"$kernel = require 'bootstrap.php'; {code};"],
            cwd=self._directory,
            env=self._variables,
            timeout=ANSWER_S,
            capture_output=True,
            text=True,
            check=False,
        )
        assert done.returncode == status, done.stdout + done.stderr
        return done.stdout

    def work(self, flags: str) -> None:
        self.php(f"$kernel->call('queue:work --once {flags}')")

    def crash(self, hook: str) -> None:
        """Kill a worker in a hook of the queue, and let `retry_after` seem over."""
        code = f"app('queue')->{hook}({KILL}); $kernel->call('queue:work --once')"
        self.php(code, -signal.SIGKILL)
        backdate(self, f"{QUEUE}:reserved")


@pytest.fixture(params=["eraft", "redis"])
def url(request: pytest.FixtureRequest) -> str:
    return request.getfixturevalue(f"{request.param}_url")


def test_the_job_of_a_killed_worker_runs_only_with_more_tries(tmp_path: Path, url: str) -> None:
    with App(tmp_path, url) as app:
        for flags, keys in (("", []), (app.flags, [b"sums"])):
            app.php(ADD)
            app.crash("before")
            app.work(flags)
            assert app.keys() == keys


def test_a_job_that_fails_for_good_is_gone_before_laravel_records_it(tmp_path, redis_url) -> None:
    with App(tmp_path, redis_url) as app:
        app.php(ADD)
        app.crash("before")
        app.crash("failing")
        assert app.keys() == []


def catching(push: str) -> str:
    return f"try {{ {push}; }} catch (RedisException $error) {{ echo $error->getMessage(); }}"


def test_only_the_listener_reports_a_push_that_a_script_may_not_make(tmp_path, redis_url) -> None:
    with App(tmp_path, redis_url) as app:
        app.execute_command("ACL SETUSER default -rpush")
        assert "ERR" in app.php(catching(ADD))
        assert app.php(f"app('redis')->disableEvents(); {catching(ADD)}") == ""
        assert app.keys() == []


@pytest.mark.parametrize(
    "call", ["push('Job', $data)", "later(5, 'Job', $data)", "bulk(['Job'], $data)"]
)
def test_a_job_that_is_too_large_raises_without_the_listener(tmp_path, eraft_url, call) -> None:
    with App(tmp_path, eraft_url) as app:
        setup = "app('redis')->disableEvents(); $data = str_repeat('x', 17 << 20)"
        push = catching(f"app('queue')->{call}")
        assert app.php(f"{setup}; {push}").startswith("REFUSED an argument exceeds")
        assert app.keys() == []


def test_a_large_backlog_of_due_jobs_moves_in_batches(tmp_path: Path, eraft_url: str) -> None:
    with App(tmp_path, eraft_url) as app:
        if app.php("echo version_compare(app()->version(), '9.23', '<')"):
            pytest.skip("migration_batch_size needs a newer Laravel in ERAFT_LARAVEL")
        app.php(ADD)
        job = app.lpop(QUEUE).removeprefix(b"{")
        for first in range(0, 8000, 500):
            jobs = {b'{"n":"%5000d",%b' % (n, job): 1 for n in range(first, first + 500)}
            app.zadd(f"{QUEUE}:delayed", jobs)
        unlimited = "config(['queue.connections.redis.migration_batch_size' => -1])"
        app.php(f"{unlimited}; $kernel->call('queue:work --once --sleep 0')")
        assert app.zcard(f"{QUEUE}:delayed") == 8000
        app.work(app.flags)
        assert (app.zcard(f"{QUEUE}:delayed"), app.llen("sums")) == (7000, 1)
