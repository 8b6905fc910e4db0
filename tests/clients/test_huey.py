"""huey with acknowledgements, set up as its guide says."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from redis import Redis, ResponseError

from eraft import databases, limits
from eraft.node.disk.disk_budget import DiskBudget
from eraft.node.options import NodeOptions
from eraft.shardkv.urgency import Urgency
from tests.chaos.cluster import FREE_DISK_BYTES, ChaosCluster
from tests.chaos.jobs.library import backdate
from tests.chaos.privileges import real
from tests.cli.local import WAIT_S, eraft, wait_until
from tests.clients import guide
from tests.clients.application import end_group
from tests.cluster.nodes import running
from tests.docs.pages import blocks_in

pytestmark = pytest.mark.downloads

GUIDE = guide.read("huey")
(REQUEUE,) = blocks_in(GUIDE, "sh")
TASK = """

import pathlib, time

@huey.task(retries=1)
def work(name):
    while pathlib.Path("stall").exists():
        time.sleep(0.05)
    if pathlib.Path(f"fail-{name}").exists():
        pathlib.Path(f"fail-{name}").unlink()
        raise RuntimeError("as planned")
    with open("journal", "a") as journal:
        journal.write(name + "\\n")
"""


class App(ExitStack):
    """A context with the guide's last `tasks.py`, and one more task."""

    def __init__(self, directory: Path, address: str) -> None:
        super().__init__()
        with guide.skipping():
            self._variables = guide.environment(guide.install_python(directory))
        self.directory = directory
        self.client = self.enter_context(Redis.from_url(f"redis://{address}"))
        first_example = GUIDE.partition(guide.PRODUCTION)[0]
        guide.write_files(guide.with_addresses(first_example, {"127.0.0.1": address}), directory)
        tasks = [it for it in blocks_in(GUIDE, "python") if it.startswith("# tasks.py")]
        (directory / "tasks.py").write_text(tasks[-1] + TASK)
        (directory / "journal").touch()

    def run(self, script: str) -> str:
        return subprocess.check_output(
            guide.shell(script), cwd=self.directory, env=self._variables, text=True, timeout=WAIT_S
        )

    def python(self, statement: str) -> None:
        self.run(f"python -c 'from tasks import *\n{statement}'")

    def start(self) -> subprocess.Popen[bytes]:
        (command,) = guide.workers(GUIDE)
        consumer = subprocess.Popen(
            guide.shell(command), cwd=self.directory, env=self._variables, process_group=0
        )
        self.callback(end_group, consumer)
        return consumer

    def await_done(self, *names: str) -> None:
        journal = self.directory / "journal"
        wait_until(lambda: len(journal.read_text().split()) >= len(names), "the tasks have run")
        assert sorted(journal.read_text().split()) == sorted(names)

    def end_leases(self) -> None:
        backdate(self.client, "huey.leases.sums")


def test_the_tasks_of_a_killed_consumer_are_shown_and_can_be_requeued(tmp_path: Path) -> None:
    def queues(*words: str) -> dict:
        return json.loads(eraft("queues", *words, "--dir", cluster.directory, "--json").stdout)

    def await_figures(**figures: int) -> None:
        def agree() -> bool:
            return [figures.items() <= it.items() for it in queues()["queues"]] == [True]

        wait_until(agree, f"the only queue has {figures}")

    def find(text: str) -> dict:
        (job,) = queues("find", "sums", text)["jobs"]
        return job

    with (
        running(tmp_path / "cluster", "--mode", "standalone", "--nodes", 1) as cluster,
        App(tmp_path, cluster.node("n1")["client"]) as app,
    ):
        (tmp_path / "stall").touch()
        app.python('for name in "ann", "bob", "eve": work(name)')
        victim = app.start()
        await_figures(waiting=0, active=3, failed=0)
        assert find("bob")["state"] == "active"
        assert not queues("find", "sums", "bob")["omits_active"]
        end_group(victim)
        (tmp_path / "stall").unlink()
        app.end_leases()
        app.start()
        await_figures(waiting=0, active=0, failed=3)
        dead = find("bob")
        assert dead["state"] == "failed"
        app.python(f'huey.storage.dlq_requeue(receipt="{dead["id"]}")')
        app.await_done("bob")
        assert app.run(REQUEUE) == "2\n"
        app.await_done("ann", "bob", "eve")
        await_figures(waiting=0, active=0, failed=0)


@pytest.fixture
def app(tmp_path: Path, eraft_url: str) -> Iterator[App]:
    with App(tmp_path, eraft_url.removeprefix("redis://")) as app:
        yield app


def test_due_tasks_survive_a_consumer_that_dies_as_it_enqueues_them(app: App) -> None:
    """huey's own scheduler would have all due tasks but the first one only in its memory."""
    names = [f"due-{it}" for it in range(250)]
    app.python('for n in range(250): huey.add_schedule(work.s(f"due-{n}"))')
    app.python(
        'import os; huey.signal("enqueued")(lambda *_: os._exit(0)); huey.enqueue_scheduled()'
    )
    assert app.client.zcard("huey.schedule.sums") == 0
    app.start()
    app.await_done(*names)


@real
def test_no_task_is_lost_on_nearly_full_disks(tmp_path: Path) -> None:
    disk_bytes = 1024 * limits.MIB
    budget = DiskBudget.of(NodeOptions("", free_disk_bytes=FREE_DISK_BYTES), disk_bytes)

    def refuses_pushes() -> bool:
        for node in cluster.nodes:
            node.disk.fill(budget.mark_bytes(Urgency.COMMAND) + 24 * budget.unit_bytes)
        try:
            app.client.lpush("probe", "task")
        except ResponseError as error:
            return "MISCONF" in str(error)
        return False

    with guide.skipping():
        guide.install_python(tmp_path)  # the cluster's network reaches no registry
    with (
        ChaosCluster(tmp_path, disk_bytes=disk_bytes, mode=databases.STANDALONE) as cluster,
        App(tmp_path, cluster.nodes[0].client) as app,
    ):
        app.python('work("plain"); work("retried"); work("delayed", retry_delay=1)')
        app.python('work.schedule(("due",), delay=1)')
        for name in ("retried", "delayed"):
            (tmp_path / f"fail-{name}").touch()
        wait_until(refuses_pushes, "pushes are refused")
        app.start()
        app.await_done("plain", "due", "delayed")
        # The retry without a delay looks like a new task. It was refused, and keeps its lease.
        wait_until(lambda: app.client.zcard("huey.leases.sums") == 1, "the others have ended")
        app.end_leases()
        assert app.run(REQUEUE) == "1\n"
        app.await_done("plain", "due", "delayed", "retried")
        assert refuses_pushes()
