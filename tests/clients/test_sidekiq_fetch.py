"""The fetch class in real Sidekiq workers, which log in as the manual's user.

The workers check twenty times as often as usual, and tests delete the heartbeats that would expire.
"""

from __future__ import annotations

import json
import os
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from urllib.parse import quote

import pytest
from redis import Redis, ResponseError

from eraft import databases, limits
from eraft.node.disk.disk_budget import DiskBudget
from eraft.node.options import NodeOptions
from eraft.shardkv.urgency import Urgency
from tests.chaos.cluster import FREE_DISK_BYTES, ChaosCluster
from tests.chaos.privileges import real
from tests.cli.local import WAIT_S, wait_until
from tests.clients import sidekiq
from tests.clients.application import end_group
from tests.clients.guide import PASSWORD, rule_of_app
from tests.clients.library import HERE, Missing
from tests.docs.pages import blocks

REGISTRY = "eraft:working"
CHECKS = 8
"""More checks than any recovery takes."""

pytestmark = pytest.mark.downloads
on_redis = pytest.mark.parametrize("app", ["8-redis"], indirect=True)
on_eraft = pytest.mark.parametrize("app", ["8-eraft", "7-eraft"], indirect=True)
on_sidekiq_8 = pytest.mark.parametrize("app", ["8-eraft"], indirect=True)
in_both_orders = pytest.mark.parametrize("order", ["before", "after"])

OTHER_CLASS = "class Other < Sidekiq::BasicFetch; end\n"
CONFLICTS = {
    "assigned class": (
        OTHER_CLASS + "Sidekiq.configure_server { |config| config[:fetch_class] = Other }",
        "Other is a fetch class too",
    ),
    "class at startup": (
        OTHER_CLASS + "config = Sidekiq.default_configuration\n"
        "config.on(:startup) { config.merge!(fetch_class: Other) }",
        "Other is a fetch class too",
    ),
    "fetcher of a capsule": (
        OTHER_CLASS + "Sidekiq::Capsule.prepend(Module.new { def fetcher = Other.new(self) })",
        "the capsule default fetches with Other",
    ),
    "prepended module": (
        "Sidekiq::BasicFetch.prepend(Module.new { def retrieve_work = super })",
        ".rb patches Sidekiq::BasicFetch#retrieve_work",
    ),
    "reopened class": (
        "class Sidekiq::BasicFetch; def bulk_requeue(units) = nil; end",
        ".rb patches Sidekiq::BasicFetch#bulk_requeue",
    ),
    "acknowledgement": (
        "Sidekiq::BasicFetch::UnitOfWork.prepend(Module.new { def acknowledge = super })",
        ".rb patches Sidekiq::BasicFetch::UnitOfWork#acknowledge",
    ),
}
"""The ways in which gems change the fetch, each with the reason that the worker gives."""
THROTTLE = """
require "sidekiq/throttled"
class Work
  include Sidekiq::Job
  include Sidekiq::Throttled::Job
  sidekiq_throttle concurrency: {limit: 1}
end
"""
SHORT_OUTAGE = """
Sidekiq::Throttled.singleton_class.prepend(Module.new do
  def requeue_throttled(*)
    return super unless once?("outage")
    Thread.current[:is_cut_off] = true
    raise RedisClient::ConnectionError
  end
end)
RedisClient.prepend(Module.new do
  def disable_reconnection
    return super unless Thread.current[:is_cut_off]
    Thread.current[:is_cut_off] = false
    note("thread", "reconnects")
    raise RedisClient::CannotConnectError
  end
end)
"""
"""Fails the push of a throttled job, and the next attempt of that thread to connect."""


def payload(job: str, queue: str = "default", **more: object) -> str:
    fields = {"class": "Work", "args": [job], "jid": job, "queue": queue, "retry": True}
    return json.dumps({**fields, "created_at": time.time() - 60, **more})


class App(ExitStack):
    """A context with workers, and with an administrator's client."""

    def __init__(self, directory: Path, address: str, major: int) -> None:
        super().__init__()
        try:
            self._variables = os.environ | sidekiq.install(directory, major)
        except Missing as why:
            pytest.skip(str(why))
        self._variables["URL"] = f"redis://app:{quote(PASSWORD, '')}@{address}"
        self.directory = directory
        self.client = Redis.from_url(f"redis://{address}", decode_responses=True)
        self.enter_context(self.client).execute_command(*rule_of_app())
        program = (HERE / "job_programs/sidekiq_faults.rb").read_text()
        (directory / "worker.rb").write_text(program)
        self.touch("journal", "log")
        self.callback(lambda: print(self.log()))

    def touch(self, *names: str) -> None:
        for name in names:
            (self.directory / name).touch()

    def log(self) -> str:
        return (self.directory / "log").read_text(errors="replace")

    def start(self, flags: str = "", **variables: str) -> subprocess.Popen[bytes]:
        with (self.directory / "log").open("a") as log:
            worker = subprocess.Popen(
                ["sidekiq", "--require", "./worker.rb", *flags.split()],
                cwd=self.directory,
                env=self._variables | variables,
                stdout=log,
                stderr=log,
                process_group=0,
            )
        self.callback(end_group, worker)
        return worker

    def load(self, gem: str, order: str = "after") -> None:
        """Let workers run this Ruby code `before` or `after` they choose the fetch class."""
        (self.directory / f"{order}.rb").write_text(gem)

    def install_plugins(self) -> None:
        try:
            self._variables["RUBYLIB"] += os.pathsep + sidekiq.plugins_load_path()
        except Missing as why:
            pytest.skip(str(why))

    def refusal(self) -> str:
        """Return why a worker refuses to start. It must leave its queue alone."""
        self.push("a")
        assert self.start().wait(WAIT_S) == 1
        assert self.keys_of_jobs() == ["queue:default"]
        assert not self.events("began")
        return self.log().partition("Eraft::Fetch cannot start: ")[2]

    def ruby(self, program: str) -> subprocess.CompletedProcess[str]:
        """Run a program that is no worker."""
        return subprocess.run(
            ["ruby", "-e", program],
            cwd=self.directory,
            env=self._variables,
            capture_output=True,
            text=True,
            timeout=WAIT_S,
            check=False,
        )

    def push(self, *jobs: str, queue: str = "default") -> None:
        self.client.lpush(f"queue:{queue}", *(payload(it, queue) for it in jobs))

    def events(self, event: str) -> list[str]:
        lines = map(str.split, (self.directory / "journal").read_text().splitlines())
        return [it[0] for it in lines if it[1:] == [event]]

    def await_events(self, event: str, count: int) -> list[str]:
        wait_until(lambda: len(self.events(event)) >= count, f"{count} times {event}")
        return self.events(event)

    def await_checks(self, worker: subprocess.Popen[bytes], count: int = CHECKS) -> None:
        goal = self.events("checks").count(str(worker.pid)) + count
        wait_until(lambda: self.events("checks").count(str(worker.pid)) >= goal, "it checks")

    def await_end(self, *jobs: str) -> None:
        """Wait until exactly these jobs have run, and none is left."""
        self.await_events("done", len(jobs))
        wait_until(lambda: not self.keys_of_jobs(), "no job is left")
        assert sorted(self.events("done")) == sorted(jobs)

    def keys_of_jobs(self) -> list[str]:
        starts = ("queue:", f"{REGISTRY}|", "schedule", "retry", "dead")
        return [it for it in self.client.keys("*") if it.startswith(starts)]

    def heartbeats(self, worker: subprocess.Popen[bytes]) -> list[str]:
        return self.client.keys(f"*:{worker.pid}:" + "[0-9a-f]" * 12)

    def expire(self, worker: subprocess.Popen[bytes]) -> None:
        for heartbeat in self.heartbeats(worker):
            self.client.delete(heartbeat)

    def kill(self, worker: subprocess.Popen[bytes]) -> None:
        end_group(worker)
        self.expire(worker)

    def start_stalled(self, flags: str = "", **variables: str) -> subprocess.Popen[bytes]:
        """Return a worker that has a heartbeat, and runs the job `a` until `resume`."""
        self.touch("stall")
        self.push("a")
        worker = self.start(flags, **variables)
        wait_until(lambda: self.heartbeats(worker) and "a" in self.events("began"), "it works")
        return worker

    def resume(self) -> None:
        (self.directory / "stall").unlink()

    @contextmanager
    def refusing(self, command: str) -> Iterator[None]:
        self.client.execute_command("ACL SETUSER app", f"-{command}")
        yield
        self.client.execute_command("ACL SETUSER app", f"+{command}")

    def fail_without_retry(self) -> None:
        self.touch("fail")
        with self.refusing("zadd"):
            self.resume()
            wait_until(lambda: "Internal exception" in self.log(), "the retry is refused")


@pytest.fixture(params=["8-eraft", "7-eraft", "8-redis"])
def app(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[App]:
    major, server = request.param.split("-")
    url = request.getfixturevalue(f"{server}_url")
    with App(tmp_path, url.removeprefix("redis://"), int(major)) as app:
        yield app


def test_strict_queues_run_in_order(app: App) -> None:
    app.push("c", "d", queue="low")
    app.push("a", "b", queue="high")
    app.start("-c 1 -q high -q low")
    assert app.await_events("done", 4) == [*"abcd"]
    app.push("e", queue="low")
    app.await_end(*"abcde")


def test_weighted_queues_share_a_worker(app: App) -> None:
    for queue in "ab":
        app.push(*[queue] * 150, queue=queue)
    app.start("-c 1 -q a,5 -q b,1")
    assert 0 < app.await_events("done", 150)[:150].count("b") < 60


def test_the_jobs_of_a_killed_worker_return_to_their_queues(app: App) -> None:
    app.push("b", "c", queue="mail|eu:1")
    victim = app.start_stalled("-q default -q mail|eu:1")
    app.await_events("began", 3)
    app.push("d", queue="other")
    app.kill(victim)
    app.push("later")
    app.resume()
    app.start("-q other")
    app.await_events("done", 1)
    wait_until(lambda: app.client.zcard(REGISTRY) == 1, "the dead worker's lists are forgotten")
    app.start("-c 1 -q default -q mail|eu:1")
    assert app.await_events("done", 5) == ["d", "a", "later", "b", "c"]


def test_a_long_job_stays_with_its_capsule_even_without_a_heartbeat(app: App) -> None:
    app.push("b", queue="other")
    worker = app.start_stalled(CAPSULE="default other")
    with app.refusing("hset"):
        app.expire(worker)
        app.await_checks(worker)
    app.resume()
    app.await_end("a", "b")
    assert len(app.events("began")) == 2


def test_a_frozen_worker_keeps_its_job_until_enough_checks_miss_its_heartbeat(app: App) -> None:
    frozen = app.start_stalled()
    other = app.start()
    app.await_checks(other, 1)
    frozen.send_signal(signal.SIGSTOP)
    app.client.persist(*app.heartbeats(frozen))
    app.await_checks(other)
    with app.refusing("zadd"):
        app.expire(frozen)
        app.await_checks(other)
        assert app.events("began") == ["a"]
        before = len(app.events("checks"))
    app.await_events("began", 2)
    assert len(app.events("checks")) >= before + 3
    frozen.send_signal(signal.SIGCONT)
    app.resume()
    app.await_end("a", "a")


def test_a_failed_check_restarts_the_grace_of_a_silent_worker(app: App) -> None:
    key = f"{REGISTRY}|silent|default"
    app.client.lpush(key, payload("a"))
    app.client.zadd(REGISTRY, {key: 1})
    app.touch("fail-each-third-check")
    app.await_checks(app.start())
    assert app.keys_of_jobs() == [key]
    (app.directory / "fail-each-third-check").unlink()
    app.await_end("a")


def test_a_job_returns_if_the_reply_to_its_fetch_is_lost(app: App) -> None:
    app.touch("lose-reply")
    app.push("a")
    app.start()
    app.await_end("a")
    assert not (app.directory / "lose-reply").exists()


def test_a_worker_that_was_cut_off_fetches_into_no_forgotten_list(app: App) -> None:
    app.touch("lose-request", "stall")
    worker = app.start("-c 1")
    app.await_events("waits", 1)
    with app.refusing("zadd"):
        app.await_checks(worker, 4)
        app.client.delete(REGISTRY)
        app.push("a")
        app.resume()
        app.await_checks(worker, 4)
        assert app.keys_of_jobs() == ["queue:default"]
    app.await_end("a")


def test_a_list_that_cannot_be_recovered_blocks_no_other(app: App) -> None:
    app.client.set("queue:broken", "no list")
    for score, queue in enumerate(("broken", "default")):
        app.client.lpush(f"{REGISTRY}|gone|{queue}", payload(queue))
        app.client.zadd(REGISTRY, {f"{REGISTRY}|gone|{queue}": score})
    app.start()
    assert app.await_events("done", 1) == ["default"]
    assert app.client.llen(f"{REGISTRY}|gone|broken") == 1


def test_a_job_returns_if_its_retry_cannot_be_stored(app: App) -> None:
    app.start_stalled()
    app.fail_without_retry()
    app.await_end("a")


def test_a_job_whose_retry_is_stored_waits_for_it(app: App) -> None:
    app.touch("fail")
    app.push("a")
    worker = app.start()
    (retry,) = wait_until(lambda: app.client.zrange("retry", 0, -1), "the retry is stored")
    app.client.zadd("retry", {retry: "inf"})
    app.await_checks(worker, 3)
    assert app.events("began") == ["a"]
    app.client.zadd("retry", {retry: 1})
    app.await_end("a")


def test_a_job_runs_once_although_its_acknowledgement_fails(app: App) -> None:
    worker = app.start_stalled()
    with app.refusing("lrem"):
        app.resume()
        app.await_checks(worker, 4)
    app.await_end("a")


def test_the_third_crash_sends_a_job_to_the_dead_set(app: App) -> None:
    app.push("poison")
    app.start("-q other")
    for _ in range(3):
        worker = app.start()
        assert worker.wait(WAIT_S) == -signal.SIGKILL
        app.expire(worker)
    assert app.await_events("died", 1) == ["poison"]
    (job,) = map(json.loads, app.client.zrange("dead", 0, -1))
    assert (job["error_class"], job.get("crashes")) == ("Eraft::PoisonJob", None)
    assert app.keys_of_jobs() == ["dead"]


def test_the_third_crash_discards_a_job_that_has_dead_false(app: App) -> None:
    key = f"{REGISTRY}|gone|default"
    app.client.lpush(key, payload("a", crashes=2, dead=False), payload("b", crashes=1, dead=False))
    app.client.zadd(REGISTRY, {key: 1})
    app.start()
    app.await_end("b")
    assert app.await_events("died", 1) == ["a"]


@on_eraft
@in_both_orders
@pytest.mark.parametrize("conflict", CONFLICTS)
def test_a_worker_refuses_a_gem_that_changes_the_fetch(app: App, conflict: str, order: str) -> None:
    gem, reason = CONFLICTS[conflict]
    app.load(gem, order)
    assert reason in app.refusal()


@on_eraft
def test_a_worker_without_the_fetch_class_takes_any_gem(app: App) -> None:
    app.load(CONFLICTS["assigned class"][0] + "\n" + CONFLICTS["prepended module"][0])
    app.push("a")
    app.start(STOCK="1")
    app.await_end("a")


@on_eraft
def test_an_application_can_extend_the_fetch_class(app: App) -> None:
    app.load("""
        class Own < Eraft::Fetch
          def retrieve_work = super&.tap { note("a", "fetched") }
        end
        Sidekiq.default_configuration[:fetch_class] = Own
    """)
    app.push("a")
    app.start()
    app.await_end("a")
    assert app.events("fetched") == ["a"]


@on_eraft
@in_both_orders
def test_a_gem_can_pause_and_add_queues(app: App, order: str) -> None:
    choice = 'def queues_cmd = File.exist?("paused") ? ["queue:added"] : super'
    app.load(f"Sidekiq::BasicFetch.prepend(Module.new {{ {choice} }})", order)
    app.touch("paused", "stall")
    app.push("a")
    app.push("b", queue="added")
    victim = app.start()
    app.await_events("began", 1)
    app.await_checks(victim, 3)
    assert app.events("began") == ["b"]
    app.kill(victim)
    app.resume()
    app.start()
    assert app.await_events("done", 1) == ["b"]
    (app.directory / "paused").unlink()
    app.await_end("a", "b")


@on_eraft
def test_a_job_that_keeps_passing_through_a_working_list_is_never_taken_for_stranded(
    app: App,
) -> None:
    """This is what a throttle does to a job."""
    app.load("""
        Eraft::Fetch.prepend(Module.new do
          def retrieve_work
            work = super
            return work unless work && File.exist?("throttle")

            Sidekiq.redis { |redis| redis.lpush(work.queue, work.job) }
            work.acknowledge && nil
          end
        end)
    """)
    app.touch("throttle")
    app.push(*"abcde")
    app.await_checks(app.start(), 3 * CHECKS)
    (app.directory / "throttle").unlink()
    app.await_end(*"abcde")


@on_sidekiq_8
@in_both_orders
@pytest.mark.parametrize("requeue", ["enqueue", "schedule"])
def test_sidekiq_throttled_keeps_its_limit(app: App, order: str, requeue: str) -> None:
    app.install_plugins()
    limit = f"{{limit: 1, avg_job_duration: 1, ttl: 900}}, requeue: {{with: :{requeue}}}"
    app.load(THROTTLE.replace("{limit: 1}", limit), order)
    worker = app.start_stalled()
    app.push("b", "c")
    app.await_checks(worker)
    assert app.events("began") == ["a"]
    app.resume()
    app.await_end(*"abc")


@on_sidekiq_8
def test_a_throttled_job_survives_a_refused_push_and_a_crash(app: App) -> None:
    app.install_plugins()
    app.load(THROTTLE)
    victim = app.start_stalled()
    with app.refusing("lpush"):
        app.push("b")
        wait_until(lambda: "NOPERM" in app.log(), "the throttle cannot push the job back")
    app.kill(victim)
    app.resume()
    app.start()
    app.await_end("a", "b")


@on_sidekiq_8
def test_a_throttled_job_survives_a_short_outage(app: App) -> None:
    app.install_plugins()
    app.load(THROTTLE + SHORT_OUTAGE)
    app.start_stalled()
    app.touch("outage")
    app.push("b")
    app.await_events("reconnects", 1)
    app.resume()
    app.await_end("a", "b")


@on_sidekiq_8
@in_both_orders
def test_a_patch_beside_sidekiq_throttled_is_refused(app: App, order: str) -> None:
    app.install_plugins()
    patch, reason = CONFLICTS["prepended module"]
    app.load(patch + THROTTLE if order == "before" else THROTTLE + patch)
    assert reason in app.refusal()


@on_eraft
@in_both_orders
def test_a_worker_refuses_sidekiq_limit_fetch(app: App, order: str) -> None:
    app.install_plugins()
    app.load('require "sidekiq-limit_fetch"', order)
    assert app.refusal().startswith("Sidekiq::LimitFetch is a fetch class too")


@on_eraft
@pytest.mark.parametrize("connection", range(3))
def test_the_files_of_the_guide_load_silently_as_initializers(app: App, connection: int) -> None:
    """Rails loads them in the order of their names, whether or not they have been required."""
    files = blocks("guides/sidekiq.md", "ruby")
    for name, number in (("connection.rb", connection), ("jobs.rb", 0)):
        texts = [it for it in files if it.startswith(f"# {name}")]
        (app.directory / name).write_text(texts[number])
    boot = app.ruby("""
        ENV["REDIS_PASSWORD"] = "secret"
        %w[connection.rb jobs.rb sidekiq_fetch.rb].each { |name| load File.expand_path(name) }
    """)
    assert (boot.returncode, boot.stdout, boot.stderr) == (0, "", "")


def test_malformed_jobs_end_in_the_dead_set(app: App) -> None:
    app.client.lpush("queue:default", "{", "[1]")
    app.client.lpush(f"{REGISTRY}|gone|default", payload("a"), b"\xff", "null")
    app.client.zadd(REGISTRY, {f"{REGISTRY}|gone|default": 1, "no list": 0, b"\xff": 0})
    app.client.zadd("schedule", {"[": 1, "{}": 1, '{"class":"Work","args":[1e999]}': 1})
    app.start()
    assert app.await_events("done", 1) == ["a"]
    wait_until(lambda: app.client.zcard("dead") == 7, "all others are dead")
    wait_until(lambda: app.keys_of_jobs() == ["dead"], "they are nowhere else")


@pytest.mark.parametrize("was_recovered", [False, True])
def test_a_shutdown_leaves_one_copy_of_an_unfinished_job(app: App, was_recovered: bool) -> None:
    worker = app.start_stalled("-c 1 --timeout 1")
    (key,) = app.keys_of_jobs()
    jobs = app.client.lrange(key, 0, -1)
    if was_recovered:
        app.client.lmove(key, "queue:default")
    worker.terminate()
    assert worker.wait(WAIT_S) == 0
    assert app.keys_of_jobs() == ["queue:default"]
    assert app.client.lrange("queue:default", 0, -1) == jobs


def test_a_job_that_a_shutdown_cannot_requeue_is_recovered(app: App) -> None:
    worker = app.start_stalled("--timeout 1")
    with app.refusing("rpush"):
        worker.terminate()
        assert worker.wait(WAIT_S) == 0
    app.expire(worker)
    app.resume()
    app.start()
    app.await_end("a")


def test_a_due_job_survives_the_crash_of_its_scheduler(app: App) -> None:
    app.touch("crash-at-push")
    app.client.zadd("schedule", {payload("a"): 1})
    assert app.start().wait(WAIT_S) == -signal.SIGKILL
    app.start()
    app.await_end("a")


def test_a_job_that_is_scheduled_again_during_its_push_runs_again(app: App) -> None:
    app.touch("schedule-again")
    app.client.zadd("schedule", {payload("a"): 1})
    app.start()
    app.await_end("a", "a")


def test_a_due_job_that_cannot_be_pushed_stays_and_blocks_no_other(app: App) -> None:
    app.client.zadd("schedule", {payload("unpushable"): 1, payload("a"): 2})
    app.start()
    assert app.await_events("done", 1) == ["a"]
    wait_until(lambda: app.client.zcard("schedule") == 1, "the other job stays")
    assert "unpushable" in app.client.zrange("schedule", 0, 0)[0]


@on_redis
def test_stock_sidekiq_loses_the_job_of_a_killed_worker(app: App) -> None:
    app.kill(app.start_stalled(STOCK="1"))
    app.await_end()


@on_redis
def test_stock_sidekiq_loses_a_job_whose_retry_cannot_be_stored(app: App) -> None:
    app.start_stalled(STOCK="1")
    app.fail_without_retry()
    app.await_end()


@on_redis
def test_stock_sidekiq_loses_a_due_job_when_its_scheduler_crashes(app: App) -> None:
    app.touch("crash-at-push")
    app.client.zadd("schedule", {payload("a"): 1})
    assert app.start(STOCK="1").wait(WAIT_S) == -signal.SIGKILL
    app.await_end()


@real
def test_workers_start_recover_and_drain_on_nearly_full_disks(tmp_path: Path) -> None:
    disk_bytes = 1024 * limits.MIB
    budget = DiskBudget.of(NodeOptions("", free_disk_bytes=FREE_DISK_BYTES), disk_bytes)

    def refuses(urgency: Urgency, probe: str) -> bool:
        for node in cluster.nodes:
            node.disk.fill(budget.mark_bytes(urgency) - 12 * budget.unit_bytes)
        try:
            app.client.eval(probe, 1, "probe")
        except ResponseError as error:
            return "MISCONF" in str(error)
        return False

    with (
        ChaosCluster(tmp_path, disk_bytes=disk_bytes, mode=databases.STANDALONE) as cluster,
        App(tmp_path, cluster.nodes[0].client, 8) as app,
    ):
        app.kill(app.start_stalled())
        app.resume()
        app.client.zadd("schedule", {payload("due"): 1})
        app.push("last", queue="other")
        add = "redis.call('INCR', KEYS[1])"
        wait_until(lambda: refuses(Urgency.TRANSACTION, add), "only exchanges are accepted")
        app.touch("fail")
        worker = app.start()
        (retry,) = wait_until(lambda: app.client.zrange("retry", 0, -1), "the retry is stored")
        app.client.zadd("retry", {retry: 1}, xx=True)
        assert app.await_events("done", 1) == ["a"]
        wait_until(lambda: len(app.keys_of_jobs()) == 2, "the job is acknowledged")
        app.kill(worker)
        exchange = f"{add} redis.call('DEL', KEYS[1])"
        wait_until(lambda: refuses(Urgency.EXCHANGE, exchange), "only removals are accepted")
        app.start("-q default -q other")
        assert app.await_events("done", 2) == ["a", "last"]
        assert app.client.zcard("schedule") == 1
