"""Applications with their default settings on a cluster in standalone mode, while nodes die."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from redis import Redis

from eraft.tools.cluster_client import admin
from tests.cli.local import WAIT_S, wait_until
from tests.clients.application import APPLICATIONS, LARGE_RESULTS, Application, busy
from tests.clients.library import Missing, cache_entry, install_packages
from tests.cluster.nodes import Cluster, running
from tests.compat.entries import RELEASES

JOBS = int(os.environ.get("ERAFT_JOBS", "20"))
BATCH = max(10, JOBS // 100)
"""So many jobs are enqueued before the producer waits for their results."""
FAULTS = max(1, JOBS // 2000)
STAGES = [JOBS * (fault + 1) // (FAULTS + 1) for fault in range(FAULTS)]
"""How many jobs are done before each fault."""
WITH_SENTINEL = [name for name in APPLICATIONS if name != "django"]
EXAMPLE = Path(__file__).parents[2] / "examples" / "celery_failover.py"
EXAMPLES = [EXAMPLE, *sorted(RELEASES.glob(f"*-examples/{EXAMPLE.name}"))]
"""The example of this tree, and of each release that has it."""

HAS_PACKAGES = cache_entry("python_libraries", sys.implementation.cache_tag).exists()
IS_INSTALLED = {
    "sidekiq": True,  # it comes from Debian, or its test is skipped
    "celery": HAS_PACKAGES,
    "rq": HAS_PACKAGES,
    "bullmq": cache_entry("node_applications").exists(),
}
"""`make test` kills a leader under each of these job queues that needs no download."""

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def standalone(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running(tmp_path_factory.mktemp("standalone") / "cluster", "--mode", "standalone") as it:
        yield it


@pytest.fixture
def cluster(standalone: Cluster) -> Cluster:
    """An empty cluster of three running nodes."""
    standalone.repair()
    with standalone.wire(leader(standalone)) as wire:
        assert wire.ask("FLUSHDB") == b"+OK\r\n"
    return standalone


def status(cluster: Cluster, name: str) -> dict[str, Any]:
    """Return a node's STATUS. Unlike `Cluster.node_status` it counts no keys, which takes long."""
    return admin.ask(cluster.node(name)["admin"], "STATUS")


def leader(cluster: Cluster, without: str = "") -> str:
    """Wait until one node leads database 0, and return its name. `without` is not asked."""
    names = [name for name in cluster.names() if name != without]
    gid = cluster.group_of(0, names[0])
    leaders: list[str] = []

    def elected() -> bool:
        replicas = [(name, it) for name in names for it in status(cluster, name)["groups"]]
        leaders[:] = [name for name, it in replicas if it["gid"] == gid and it["serving"]]
        return len(leaders) == 1

    wait_until(elected, "database 0 has one leader")
    return leaders[0]


def busiest(cluster: Cluster) -> str:
    """Return the name of the node that has most clients."""
    return max(cluster.names(), key=lambda name: status(cluster, name)["connections"])


def application(
    name: str, directory: Path, cluster: Cluster, nodes: list[str], master: str = ""
) -> Application:
    try:
        return Application(name, directory, [cluster.node(it)["client"] for it in nodes], master)
    except Missing as why:
        pytest.skip(str(why))


def depose(cluster: Cluster, name: str) -> None:
    """Pause the leader until another node leads. Its clients keep their connections."""
    pid = cluster.node(name)["pid"]
    os.kill(pid, signal.SIGSTOP)
    leader(cluster, without=name)
    os.kill(pid, signal.SIGCONT)


def pause_until_asked(cluster: Cluster, name: str) -> None:
    """Pause a node, and wait until a client's command lies unread in one of its sockets."""
    node = cluster.node(name)
    port = f":{int(node['client'].rpartition(':')[2]):04X}"

    def is_asked() -> bool:
        sockets = map(str.split, Path("/proc/net/tcp").read_text().splitlines()[1:])
        return any(it[1].endswith(port) and int(it[4].partition(":")[2], 16) for it in sockets)

    os.kill(node["pid"], signal.SIGSTOP)
    wait_until(is_asked, "a command is under way")


def node_of_blocked_client(cluster: Cluster) -> str | None:
    for name in cluster.names():
        with Redis.from_url(cluster.url(name)) as client:
            if client.info("clients")["blocked_clients"]:
                return name
    return None


@pytest.mark.parametrize(
    "name",
    [
        pytest.param(it, marks=() if IS_INSTALLED.get(it) else pytest.mark.downloads)
        for it in APPLICATIONS
    ],
)
def test_each_job_runs_once_without_an_error_while_leaders_die(
    cluster: Cluster, tmp_path: Path, name: str
) -> None:
    own = min({*cluster.names()} - {leader(cluster)})
    with application(name, tmp_path, cluster, [own]) as app, busy(app, BATCH) as wait_for:
        for stage in STAGES:
            cluster.repair()
            wait_for(stage)
            while (victim := leader(cluster)) == own:
                depose(cluster, own)
            cluster.do("kill", victim)
            leader(cluster, without=victim)
        wait_for(JOBS)
    assert app.runs() == list(range(app.done))
    assert not app.complaints()


@pytest.mark.downloads
def test_celery_has_large_results_and_chords(cluster: Cluster, tmp_path: Path) -> None:
    own = min({*cluster.names()} - {leader(cluster)})
    with application(LARGE_RESULTS, tmp_path, cluster, [own]) as app:
        app.run(1)
    assert not app.complaints()


@pytest.mark.downloads
def test_socket_io_on_three_nodes_gets_each_broadcast_once_while_leaders_change(
    cluster: Cluster, tmp_path: Path
) -> None:
    with (
        application("socket.io", tmp_path, cluster, cluster.names()) as app,
        busy(app, BATCH) as wait_for,
    ):
        for stage in STAGES:
            wait_for(stage)
            depose(cluster, leader(cluster))
        wait_for(JOBS)
    assert app.runs() == list(range(app.done))
    assert not app.complaints()


@pytest.mark.downloads
@pytest.mark.parametrize("name", WITH_SENTINEL)
def test_sentinels_lead_to_a_living_node(cluster: Cluster, tmp_path: Path, name: str) -> None:
    """The node dies between two batches: a reply on its way dies with it, as it does with Redis."""
    with application(name, tmp_path, cluster, cluster.names(), "mymaster") as app:
        for stage in STAGES:
            cluster.repair()
            while app.done < stage:
                app.run(BATCH)
            victim = busiest(cluster)
            if name == "arq":  # its idle worker polls
                pause_until_asked(cluster, victim)
            elif name == "rq":  # its worker exits if the commands after a job's result fail
                victim = wait_until(lambda: node_of_blocked_client(cluster), "the worker waits")
            cluster.do("kill", victim)
            app.run(BATCH)
        while app.done < JOBS:
            app.run(BATCH)
    assert app.runs() == list(range(app.done))


@pytest.mark.downloads
@pytest.mark.usefixtures("packages")
@pytest.mark.parametrize("example", EXAMPLES, ids=lambda path: path.parent.name)
def test_the_example_kills_the_leader_and_gets_all_results(cluster: Cluster, example: Path) -> None:
    victim = cluster.node(leader(cluster))
    printed = subprocess.check_output(
        [sys.executable, example, cluster.directory],
        env={**os.environ, "PYTHONPATH": install_packages()},
        text=True,
        timeout=WAIT_S,
    )
    assert "all 200 results are right" in printed
    assert example != EXAMPLE or "killed the worker's own node" in printed
    assert cluster.node(victim["name"])["pid"] not in (victim["pid"], None)
