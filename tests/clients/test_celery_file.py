"""eraft's file for Celery in real workers, whose leases last a few seconds."""

from __future__ import annotations

import base64
import json
import os
import shutil
import signal
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from redis import ResponseError

from eraft import databases, limits
from eraft.node.disk.disk_budget import DiskBudget
from eraft.node.options import NodeOptions
from eraft.shardkv.tickets import dead_lists
from eraft.shardkv.urgency import Urgency
from tests.chaos.cluster import FREE_DISK_BYTES, ChaosCluster
from tests.chaos.privileges import real
from tests.cli.local import WAIT_S, wait_until
from tests.clients import celery_file
from tests.clients.application import end_group
from tests.clients.celery_workers import BREAK_A_DECLARATION, CHECKS, LEASE_S, App
from tests.clients.guide import skipping
from tests.clients.library import HERE
from tests.cluster.nodes import running
from tests.docs.pages import blocks

POOLS = ["prefork", "threads", "solo", "gevent"]
MAX_WORKERS = 6
IMPATIENT = {"visibility_timeout": 1, "unacked_restore_interval": 1, "unacked_restore_throttle": 1}
"""With these options, kombu takes every task that has been in `unacked` for a second."""

pytestmark = pytest.mark.downloads


@pytest.fixture
def app(eraft_url: str, tmp_path: Path) -> Iterator[App]:
    with App(tmp_path, eraft_url.removeprefix("redis://")) as app:
        yield app


def await_dead(app: App, queue: str = "celery") -> str:
    (element,) = wait_until(lambda: dead(app, queue), "the task is set aside")
    return element


def dead(app: App, queue: str = "celery") -> list[str]:
    return app.client.lrange(dead_lists.dead_key(queue.encode(), standalone=True), 0, -1)


def supervise_until_dead(app: App, *args: Any, **settings: Any) -> None:
    """Start a worker whenever the last one has died, until a task is set aside."""
    for _ in range(MAX_WORKERS):
        worker = app.start(*args, **settings)
        wait_until(lambda it=worker: dead(app) or it.poll() is not None, "the worker dies")
        if dead(app):
            return
    pytest.fail(f"no task is set aside after {MAX_WORKERS} workers")


# Settings


def settings_of(app: App, code: str, *names: str) -> list[Any]:
    start = "import json, eraft_celery\nfrom celery import Celery\napp = Celery()\n"
    result = app.run(f"{start}{code}\nprint(json.dumps([app.conf[it] for it in {names}]))")
    assert result.returncode == 0, result.stderr
    return json.loads(result.stdout)


OWN = {"task_acks_late": False, "broker_transport_options": {"socket_timeout": 9, "sep": ":"}}
CONFIGURE = "eraft_celery.configure(app, nodes=['a:1', 'b:2'])"
IN_DJANGO = {f"CELERY_{name.upper()}": it for name, it in OWN.items()}


@pytest.mark.parametrize(
    "code",
    [
        f"app.conf.update({OWN})\n{CONFIGURE}",
        f"{CONFIGURE}\napp.conf.update({OWN})",
        f"{CONFIGURE}\napp.config_from_object({OWN})",
        f"app.config_from_object({OWN}, force=True)\n{CONFIGURE}",
        f"app.config_from_object({IN_DJANGO}, namespace='CELERY')\n{CONFIGURE}",
    ],
    ids=["before", "after", "module", "loaded", "django"],
)
def test_the_apps_own_settings_win(app: App, code: str) -> None:
    names = ("broker_url", "task_acks_late", "task_reject_on_worker_lost")
    *values, options = settings_of(app, code, *names, "broker_transport_options")
    assert values == ["sentinel://a:1/0;sentinel://b:2/0", False, True]
    assert options.items() >= {"socket_timeout": 9, "sep": ":", "master_name": "mymaster"}.items()
    assert "visibility_timeout" not in options


def test_the_lines_of_djangos_guide_work_inside_a_package(app: App) -> None:
    (lines,) = [it for it in blocks("guides/django.md", "python") if "eraft_celery" in it]
    package = app.directory / "shop"
    package.mkdir()
    (app.directory / "ca.crt").touch()
    (app.directory / "eraft_celery.py").rename(package / "eraft_celery.py")
    (package / "settings.py").write_text("CELERY_TASK_ACKS_LATE = False")
    start = "import os\nfrom celery import Celery\napp = Celery()\n"
    (package / "celery.py").write_text(start + lines)
    code = (
        "import os; os.environ.update(DJANGO_SETTINGS_MODULE='shop.settings', REDIS_PASSWORD='p')"
    )
    code += "\nfrom shop.celery import app"
    code += "\nprint(app.conf.task_acks_late, app.conf.broker_url, type(app.backend).__module__)"
    result = app.run(code)
    assert result.stdout == "False rediss://app:p@eraft:7379/0 shop.eraft_celery\n", result.stderr


def test_a_result_backend_elsewhere_gets_no_settings_of_eraft(app: App) -> None:
    (app.directory / "ca.crt").touch()
    code = "app.conf.result_backend = 'redis://other'\neraft_celery.configure(app, ca='ca.crt')"
    names = ("broker_url", "result_backend", "redis_backend_use_ssl")
    assert settings_of(app, code, *names) == ["rediss://127.0.0.1:6379/0", "redis://other", None]


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        ("nodes=[]", "give either nodes"),
        ("nodes=['a:1'], address='b:2'", "give either nodes"),
        ("nodes=['']", "'' is not HOST:PORT"),
        ("address=''", "'' is not HOST:PORT"),
        ("address='redis://a:1'", "'redis://a:1' is not HOST:PORT"),
        ("ca='none.crt'", "ca: there is no file 'none.crt'"),
        ("ca=''", "ca: there is no file ''"),
        ("database='x'", "database: 'x' is not the number"),
    ],
)
def test_a_wrong_argument_is_named(app: App, arguments: str, error: str) -> None:
    start = "import eraft_celery\nfrom celery import Celery\n"
    result = app.run(f"{start}eraft_celery.configure(Celery(), {arguments})")
    assert f"ValueError: {error}" in result.stderr


def test_a_broker_url_that_overrides_the_nodes_is_pointed_out(app: App) -> None:
    result = app.run("from faults import app; print(app.conf.broker_url)", broker_url="memory://")
    assert result.stdout == "memory://\n"
    assert "broker_url overrides" in result.stderr


@pytest.mark.parametrize("package", ["celery", "kombu"])
def test_only_an_untested_version_gets_a_warning(app: App, package: str) -> None:
    assert not app.run("import faults").stderr
    result = app.run(f"import {package}; {package}.__version__ = '5.70.0'; import faults")
    assert result.returncode == 0
    assert f"tested with {package} 5.7, not with 5.70.0" in result.stderr


def test_results_and_chords_work_and_failed_tasks_are_not_repeated(app: App) -> None:
    app.start()
    app.send("raises")
    code = "from faults import *; from celery import chord\n"
    code += "print(chord([work.si('a'), work.si('b')], work.si('c'))().get())"
    assert app.run(code).stdout == "c\n"
    app.await_end(*"abc")
    assert app.events("began").count("raises") == 1


def test_a_task_is_sent_although_the_connection_breaks_in_a_declaration(app: App) -> None:
    result = app.run(f"{BREAK_A_DECLARATION}\nfrom faults import work; work.delay('a')")
    assert result.stdout == "broken\n"
    assert app.client.llen("celery") == 1, result.stderr


def test_a_task_whose_retry_cannot_be_sent_runs_again(app: App) -> None:
    app.touch("stall")
    app.send("retries")
    app.start()
    app.await_events("began", 1)
    with app.refusing("lpush"):
        app.resume()
        wait_until(lambda: "reject requeue" in app.log(), "the retry fails")
        app.touch("mended")
    app.await_end("retries")


# Leases


def test_a_worker_marks_each_priority_of_its_queues_before_the_first_task(app: App) -> None:
    app.options = {"global_keyprefix": "shop:", "priority_steps": [0, 5], "sep": "/"}
    app.start_ready()
    assert app.client.hgetall("eraft:notes") == {"shop:celery": "1", "shop:celery/5": "1"}
    app.run("from faults import app; app.control.add_consumer('mail')")
    wait_until(lambda: app.client.hget("eraft:notes", "shop:mail/5"), "the new queue is marked")


def test_the_note_is_the_one_that_kombu_writes(app: App) -> None:
    app.touch("stall")
    app.send("a")
    (message,) = app.client.lrange("celery", 0, -1)
    notes = []
    for is_stock in (True, False):
        worker = app.start(is_stock=is_stock)
        app.await_events("began", len(notes) + 1)
        wait_until(lambda: not app.client.info("clients")["tickets_undelivered"], "eraft sees it")
        notes.append(app.client.hgetall("unacked"))
        end_group(worker)
        app.client.delete("unacked")
        app.client.lpush("celery", message)
    assert notes[0] == notes[1] != {}


@pytest.mark.parametrize("pool", POOLS)
def test_a_live_worker_keeps_long_and_scheduled_tasks(app: App, pool: str) -> None:
    app.touch("stall")
    app.send("later", countdown=3600)
    app.send("a")
    app.start(pool)
    app.await_events("began", 1)
    app.await_held(2)
    app.start_ready(options=IMPATIENT)
    app.start_ready(is_stock=True, options=IMPATIENT)
    app.await_leases(3)
    assert not [it for it in app.client.hvals("unacked") if "redelivered" in it]
    app.resume()
    app.await_held(1)
    assert app.events("began") == app.events("done") == ["a"]


@pytest.mark.parametrize("pool", POOLS)
def test_the_tasks_of_a_killed_worker_run_again(app: App, pool: str) -> None:
    app.touch("stall")
    app.send("a", "b")
    victim = app.start(pool)
    app.await_events("began", 1)
    end_group(victim)
    app.resume()
    app.start(pool)
    app.await_end("a", "b")
    wait_until(lambda: len(app.leases()) == 1, "the dead worker is forgotten")


def test_tasks_return_to_their_own_queue_and_priority(app: App) -> None:
    app.options = {"global_keyprefix": "shop:"}
    victim = app.start_stalled()
    app.send("b", priority=4)
    app.send("c", priority=9, countdown=3600)
    app.await_held(3)
    end_group(victim)
    app.start(task_default_queue="other")
    app.await_held(0)
    lengths = {it: app.client.llen(it) for it in app.client.keys("shop:celery*")}
    assert lengths == {"shop:celery": 1, "shop:celery\x06\x163": 1, "shop:celery\x06\x169": 1}
    app.resume()
    app.start(is_stock=True)
    assert app.await_events("done", 2) == ["a", "b"]


def test_a_stock_workers_tasks_are_left_to_the_visibility_timeout(app: App) -> None:
    stock = app.start_stalled(is_stock=True)
    other = app.start()
    app.await_leases()
    assert app.events("began") == ["a"]
    end_group(stock)
    end_group(other)
    app.resume()
    app.start(options=IMPATIENT)
    app.await_end("a")


def test_a_stock_worker_recovers_tasks_if_no_worker_has_the_file(app: App) -> None:
    end_group(app.start_stalled())
    app.resume()
    app.start(is_stock=True, options=IMPATIENT)
    app.await_events("done", 1)
    app.start()
    app.await_end("a")


def test_a_worker_that_wakes_after_its_lease_gets_a_new_one(app: App) -> None:
    sleeper = app.start_stalled()
    os.killpg(sleeper.pid, signal.SIGSTOP)
    other = app.start()
    app.await_events("began", 2)
    os.killpg(sleeper.pid, signal.SIGCONT)
    wait_until(lambda: len(app.leases()) == 2, "both have a lease")
    end_group(other)
    app.resume()
    wait_until(lambda: len(app.leases()) == 1, "the other worker is forgotten")
    assert app.events("done")


@pytest.mark.parametrize("pool", ["prefork", "threads"])
def test_a_running_task_outlives_the_workers_connections(app: App, pool: str) -> None:
    app.start_stalled(pool)
    app.send("b", countdown=3600)
    app.await_held(2)
    app.client.execute_command("CLIENT KILL USER app")

    def returned() -> list[str]:
        return [it for it in app.client.hvals("unacked") if "redelivered" in it]

    (note,) = wait_until(returned, "the scheduled task is taken again")
    assert "'b'" in note
    app.await_leases(1)
    app.resume()
    app.await_held(1)
    assert app.events("began") == app.events("done") == ["a"]


@pytest.mark.parametrize("pool", ["prefork", "gevent"])
def test_a_task_that_celery_cancels_is_neither_lost_nor_blamed(app: App, pool: str) -> None:
    app.start_stalled(pool, worker_cancel_long_running_tasks_on_connection_loss=True)
    app.client.execute_command("CLIENT KILL USER app")
    app.await_events("began", 2)
    (note,) = app.client.hvals("unacked")
    assert "eraft_crashes" not in note
    app.resume()
    app.await_end("a")


def test_a_task_that_celery_cannot_cancel_runs_once(app: App) -> None:
    app.start_stalled("threads", worker_cancel_long_running_tasks_on_connection_loss=True)
    app.client.execute_command("CLIENT KILL USER app")
    wait_until(lambda: "Failed to cancel" in app.log(), "the pool refuses")
    app.resume()
    app.await_end("a")


@pytest.mark.parametrize("pool", ["prefork", "gevent"])
def test_a_cold_shutdown_returns_the_running_task(app: App, pool: str) -> None:
    worker = app.start_stalled(pool)
    worker.send_signal(signal.SIGQUIT)
    worker.wait(WAIT_S)
    assert not [it for it in app.client.lrange("celery", 0, -1) if "eraft_crashes" in it]
    app.resume()
    app.start()
    app.await_end("a")


def test_a_task_that_ends_while_its_worker_reconnects_runs_once(app: App) -> None:
    app.start_stalled("threads", result_backend=None)
    app.client.execute_command("ACL SETUSER app off")
    app.client.execute_command("CLIENT KILL USER app")
    wait_until(lambda: "Cannot connect" in app.log(), "the worker tries to reconnect")
    app.resume("stall")
    app.await_events("done", 1)
    app.client.execute_command("ACL SETUSER app on")
    app.send("b")
    app.await_end("a", "b")


def test_a_task_returns_if_its_failed_note_is_stored_much_later(app: App) -> None:
    app.touch("stall")
    app.start_ready(broker_channel_error_retry=True)
    app.client.set("unacked_index", "no sorted set")
    app.send("a")
    wait_until(lambda: "Connection to broker lost" in app.log(), "the note fails")
    app.client.delete("unacked_index")
    app.await_events("began", 1)
    note = {it: app.client.hgetall(it) for it in ("unacked", "unacked.eraft.owners")}
    app.resume()
    app.await_end("a")
    for key, fields in note.items():
        app.client.hset(key, mapping=fields)
    app.await_end("a", "a")


def test_a_failed_acknowledgement_is_repeated(app: App) -> None:
    app.start_stalled()
    with app.refusing("zrem"):
        app.resume()
        wait_until(lambda: "could not acknowledge" in app.log(), "the acknowledgement fails")
    app.await_end("a")


def test_a_worker_that_stops_returns_its_tasks_at_once(app: App) -> None:
    app.arguments["lease_s"] = 3600
    worker = app.start_stalled()
    app.send("b", "c")
    app.await_held(3)
    worker.terminate()
    wait_until(lambda: "Warm shutdown" in app.log(), "the worker stops")
    app.resume()
    assert worker.wait(WAIT_S) == 0
    assert not app.client.keys("unacked*")
    app.start()
    app.await_end(*"abc")
    assert app.events("began") == [*"abc"]


def test_a_worker_keeps_its_lease_while_it_finishes_its_last_task(app: App) -> None:
    app.start_stalled().terminate()
    app.start_ready()
    app.await_leases()
    app.resume()
    app.await_end("a")


def test_an_outage_ends_no_lease(tmp_path: Path) -> None:
    """The worker with the task is the first to fall silent, and the last to come back."""
    flags = ("--nodes", 1, "--groups", 1, "--replicas", 1, "--mode", "standalone")
    with (
        running(tmp_path / "cluster", *flags) as cluster,
        App(tmp_path, cluster.node("n1")["client"]) as app,
    ):
        app.arguments["lease_s"] = 2 * LEASE_S
        owner = app.start_stalled()
        (name,) = app.leases()
        app.start_ready()
        (other,) = app.leases().keys() - {name}
        node_pid = cluster.node("n1")["pid"]

        def await_checks(count: int) -> None:
            goal = int(app.leases()[other]) + count
            wait_until(lambda: int(app.leases()[other]) >= goal, "the other worker checks")

        os.killpg(owner.pid, signal.SIGSTOP)
        await_checks(2)
        os.kill(node_pid, signal.SIGKILL)
        wait_until(lambda: app.log().count("could not renew") > 2 * CHECKS, "two leases pass")
        cluster.do("start")
        await_checks(2)
        os.killpg(owner.pid, signal.SIGCONT)
        await_checks(CHECKS)
        assert "lease has ended" not in app.log()
        app.resume()
        app.await_end("a")
        assert app.events("began") == ["a"]


def test_the_lease_holds_after_a_failover_among_the_sentinels(tmp_path: Path) -> None:
    flags = ("--nodes", 3, "--groups", 1, "--mode", "standalone")
    with running(tmp_path / "cluster", *flags) as cluster:
        nodes = {cluster.node(it)["client"]: it for it in cluster.names()}
        with App(tmp_path, cluster.node("n1")["client"]) as app:
            app.arguments |= {"address": None, "nodes": list(nodes), "lease_s": 4 * LEASE_S}
            worker = app.start_stalled(concurrency=2)
            master = "{}:{}".format(*app.client.sentinel_get_master_addr_by_name("mymaster"))
            cluster.do("kill", nodes[master])
            app.send("b")
            app.await_events("began", 2)
            cluster.do("start")
            assert app.events("began") == ["a", "b"]
            end_group(worker)
            app.resume()
            app.start()
            app.await_end("a", "b")


@pytest.mark.parametrize(
    "race", ["stock_note_during_a_return", "pop_during_a_repeated_return", "long_recovery"]
)
def test_a_race_of_the_lease_thread_harms_no_task(app: App, race: str) -> None:
    shutil.copy(HERE / "job_programs/celery_races.py", app.directory)
    result = app.run(f"import celery_races; celery_races.{race}()")
    assert result.returncode == 0, result.stderr


# Tasks that crash


def test_a_task_that_kills_its_process_is_set_aside_until_it_is_requeued(app: App) -> None:
    app.options = {"global_keyprefix": "shop:"}
    queue = "shop:celery\x06\x163"
    app.start()
    app.send("kills-process", priority=3)
    element = await_dead(app, queue)
    assert app.events("began") == ["kills-process"] * 3
    reasons = dead_lists.reasons_key(queue.encode(), standalone=True)
    stored = app.client.hget(reasons, dead_lists.field_of(element.encode()))
    at_ms = json.loads(stored)["at_ms"]
    assert stored.encode() == dead_lists.Record("crashed", 3, at_ms, "RPUSH").encode()
    assert at_ms / 1000 == pytest.approx(time.time(), abs=WAIT_S)
    app.await_end()

    def requeue() -> None:
        app.client.lmove(dead_lists.dead_key(queue.encode(), standalone=True), queue, "LEFT")

    requeue()
    await_dead(app, queue)
    assert len(app.events("began")) == 6
    app.touch("mended")
    requeue()
    app.await_end("kills-process")


@pytest.mark.parametrize("pool", POOLS)
def test_a_task_that_kills_its_worker_is_set_aside_without_those_behind_it(app, pool) -> None:
    app.touch("stall-kills-worker")
    app.send("later", countdown=3600)
    app.send("kills-worker")
    app.touch("stall-a")
    app.send("a")
    victim = app.start(pool)
    app.await_events("began", 1)
    app.resume("stall-kills-worker")
    victim.wait(WAIT_S)
    app.resume("stall-a")
    supervise_until_dead(app, pool)
    assert app.events("began").count("kills-worker") == 4
    app.await_events("done", 1)
    app.await_held(1)
    assert ["kills-worker" in it for it in dead(app)] == [True]


def test_a_task_that_runs_beside_the_killer_is_not_set_aside(app: App) -> None:
    app.touch("stall-a")
    app.send("a", "kills-worker")
    for deaths in range(1, 4):
        app.touch("stall-kills-worker")
        worker = app.start("threads", 2)
        app.await_events("began", 2 * deaths)
        app.resume("stall-kills-worker")
        worker.wait(WAIT_S)
    app.touch("stall")
    worker = app.start("threads", 2)
    app.await_events("began", 7)
    app.await_leases(1)
    assert len(app.events("began")) == 7, "the last tries run one after the other"
    app.resume("stall-a")
    app.resume()
    worker.wait(WAIT_S)
    supervise_until_dead(app, "threads", 2)
    app.await_events("done", 1)
    assert ["kills-worker" in it for it in dead(app)] == [True]


@pytest.mark.parametrize("pool", POOLS)
def test_a_task_that_exits_is_set_aside(app: App, pool: str) -> None:
    app.send("exits")
    app.start(pool)
    await_dead(app)
    assert app.events("began") == ["exits"] * 3


@pytest.mark.parametrize(
    "damage",
    [{"headers": {"task": "work"}}, {"body": base64.b64encode(b"[]").decode()}],
    ids=["it reconnects", "it exits"],
)
def test_a_message_on_which_celery_fails_is_set_aside(app: App, damage: dict[str, Any]) -> None:
    app.send("malformed", "a")
    message = json.loads(app.client.rpop("celery"))
    app.client.rpush("celery", json.dumps(message | damage))
    supervise_until_dead(app)
    app.start()
    app.await_end("a")
    assert len(dead(app)) == 1


def test_a_task_that_requeues_itself_has_not_crashed(app: App) -> None:
    app.start()
    app.send("rejects")
    app.await_events("began", 10)
    app.touch("mended")
    app.await_end("rejects")


def test_celerys_own_retry_of_a_lost_process_goes_first(app: App) -> None:
    """It ends with a failed task, whose message is gone."""
    app.start(task_retry_on_worker_lost=True, task_annotations={"*": {"default_retry_delay": 0}})
    code = "from faults import work; print(repr(work.delay('kills-process').get(propagate=False)))"
    assert app.run(code).stdout.startswith("WorkerLostError")
    app.await_end()
    assert (len(app.events("began")), dead(app)) == (4, [])


# Refusals


def test_without_erafts_keys_the_lease_works_and_no_task_is_dropped(app: App) -> None:
    app.options = {"global_keyprefix": "shop:"}
    app.client.execute_command("ACL SETUSER app resetkeys ~shop:* ~celery-task-meta-*")
    end_group(app.start_stalled())
    assert "is not marked" in app.log()
    app.resume()
    app.start()
    app.await_end("a")
    app.send("kills-process")
    app.await_events("began", 7)
    assert "cannot be set aside" in app.log()
    app.touch("mended")
    app.await_end("a", "kills-process")


@pytest.mark.parametrize(
    "rule", ["-eval", "resetkeys ~celery* ~*pidbox* ~_kombu* ~unacked ~unacked_*"]
)
def test_a_worker_that_may_not_have_a_lease_works_as_a_stock_one(app: App, rule: str) -> None:
    app.client.execute_command(f"ACL SETUSER app {rule}")
    worker = app.start_stalled()
    app.send("b")
    app.await_held(2)
    assert app.log().count("has no lease") == 1
    worker.terminate()
    app.resume()
    assert worker.wait(WAIT_S) == 0
    app.start()
    app.await_end("a", "b")


def test_a_worker_goes_on_when_it_loses_the_keys_of_its_lease(app: App) -> None:
    app.arguments["lease_s"] = 3600
    app.start_stalled()
    keys = "~celery* ~*pidbox* ~_kombu* ~unacked ~unacked_*"
    app.client.execute_command(f"ACL SETUSER app resetkeys {keys}")
    app.send("b")
    app.await_held(2)
    app.resume()
    app.await_held(0)
    assert app.events("done") == ["a", "b"]


def test_a_task_that_cannot_return_stays_and_holds_up_no_other(app: App) -> None:
    victim = app.start_stalled()
    app.send("b", priority=3)
    app.await_held(2)
    end_group(victim)
    app.client.set("celery\x06\x163", "no list")
    app.start(task_default_queue="other")
    wait_until(lambda: "WRONGTYPE" in app.log(), "the return is refused")
    app.await_held(1)
    app.client.delete("celery\x06\x163")
    app.resume()
    app.start()
    app.await_end("a", "b")


@real
def test_workers_start_recover_and_set_aside_on_nearly_full_disks(tmp_path: Path) -> None:
    disk_bytes = 1024 * limits.MIB
    budget = DiskBudget.of(NodeOptions("", free_disk_bytes=FREE_DISK_BYTES), disk_bytes)

    def accepts_only_exchanges() -> bool:
        for node in cluster.nodes:
            node.disk.fill(budget.mark_bytes(Urgency.TRANSACTION) - 12 * budget.unit_bytes)
        try:
            app.client.eval("redis.call('INCR', KEYS[1])", 1, "probe")
        except ResponseError as error:
            return "MISCONF" in str(error)
        return False

    with skipping():
        celery_file.install(tmp_path)  # the cluster's network reaches no registry
    with (
        ChaosCluster(tmp_path, disk_bytes=disk_bytes, mode=databases.STANDALONE) as cluster,
        App(tmp_path, cluster.nodes[0].client) as app,
    ):
        end_group(app.start_stalled())
        app.resume()
        app.send("kills-worker")
        app.client.delete("eraft:notes")
        wait_until(accepts_only_exchanges, "only exchanges are accepted")
        supervise_until_dead(app, result_backend=None)  # results would have to wait for room
        app.await_events("done", 1)
        assert app.client.hget("eraft:notes", "celery\x06\x169") == "1"
        assert "MISCONF" not in app.log()
        assert accepts_only_exchanges()
