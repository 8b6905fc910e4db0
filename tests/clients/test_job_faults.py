"""Stock workers with sentinels and a backlog of jobs, while any node fails, their own too."""

from __future__ import annotations

import json
import os
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from random import Random

import pytest

from eraft import databases, limits
from tests.chaos import faults
from tests.chaos.cluster import CLIENTS, ChaosCluster, ChaosNode
from tests.chaos.faults import Target
from tests.chaos.privileges import real
from tests.cli.local import wait_until
from tests.clients.application import Backlog
from tests.clients.library import Missing

JOBS = int(os.environ.get("ERAFT_JOBS", "400"))
FAULTS = int(os.environ.get("ERAFT_FAULTS", "10"))
BUSY = {"celery": 5 * (os.cpu_count() or 1), "rq": 1, "huey": 2, "sidekiq": 10}
"""How many jobs a worker holds at a time. Celery prefetches four for each of its processes. huey
shares two connections with its scheduler, and each can have a job in its grace."""
SHORT_S, LONG_S = 2.0, limits.EVICT_FILLED_S + 2

pytestmark = [pytest.mark.downloads, real]


@contextmanager
def move(target: Target) -> Iterator[None]:
    """Move database 0 to the other group."""
    cluster = target.cluster
    (gid,) = {*cluster.groups()} - {group_of_jobs(cluster)}
    cluster.ask("MOVE", gid, "{0}-{0}".format(databases.BUCKET_OF[0]))
    yield
    cluster.wait_moved()


@contextmanager
def rolling_restart(target: Target) -> Iterator[None]:
    for node in (target.victim, *target.others):
        with faults.stop(Target(target.cluster, node, target.rng)):
            pass
        target.cluster.wait_healthy()
    yield


PLAN: list[tuple[Callable[[Target], AbstractContextManager[None]], bool, float]] = [
    (faults.kill, True, SHORT_S),
    (faults.kill, False, SHORT_S),
    (faults.pause, True, LONG_S),
    (faults.pause, False, SHORT_S),
    (faults.cut_off, True, LONG_S),
    (faults.cut_off, False, SHORT_S),
    (move, False, 0),
    (rolling_restart, True, 0),
    (faults.kill, True, LONG_S),
    (faults.pause, True, SHORT_S),
]
"""Each fault, whether it hits the workers' own node, and how long it lasts."""


def group_of_jobs(cluster: ChaosCluster) -> int:
    bucket = databases.BUCKET_OF[0]
    return next(gid for start, end, gid in cluster.table()["buckets"] if start <= bucket <= end)


def own_nodes(cluster: ChaosCluster) -> list[ChaosNode]:
    """Return the nodes at which the worker sends commands, the one with most connections first."""
    host, counts = cluster.network.addresses[CLIENTS] + ":", Counter[ChaosNode]()
    for node in cluster.nodes:
        with node.connect() as client:
            commands = [it["cmd"] for it in client.client_list() if it["addr"].startswith(host)]
        counts[node] = sum(not it.startswith("sentinel") for it in commands)
    return [node for node, count in counts.most_common() if count]


def other_node(cluster: ChaosCluster, own: list[ChaosNode]) -> ChaosNode:
    """Return a node without the worker, the leader if possible."""
    leader = cluster.wait_for_leader(group_of_jobs(cluster))
    return next((it for it in (leader, *cluster.nodes) if it not in own), leader)


def wait_for(app: Backlog, condition: Callable[[], object], what: str) -> None:
    """Wait as long as jobs go on."""
    while not condition():
        before = app.received()
        wait_until(lambda old=before: app.supervise() or condition() or app.received() != old, what)


def harm(cluster: ChaosCluster, app: Backlog, step: int) -> tuple[str, range, bool]:
    """Let a fault meet a batch. Return its name, the jobs, and whether any may double."""
    fault, is_own, duration_s = PLAN[step % len(PLAN)]
    with app.held():
        jobs = app.send(JOBS // FAULTS)
        wait_for(app, lambda: own_nodes(cluster), "the worker is connected")
        own = own_nodes(cluster)
        victim = own[0] if is_own else other_node(cluster, own)
        leads = victim is cluster.leader(group_of_jobs(cluster))
    wait_for(app, lambda: app.runs()[-1:] >= [jobs[len(jobs) // 10]], "the batch has begun")
    left = len(set(jobs) - app.received())
    with fault(Target(cluster, victim, Random(step))):
        end_s = time.monotonic() + duration_s
        wait_until(lambda: app.supervise() or time.monotonic() >= end_s, "the fault has lasted")
    cluster.wait_healthy()
    wait_for(app, lambda: app.received() >= set(jobs), f"no job is lost by {fault.__name__}")
    cluster.wait_delivered()
    role = ("own " if victim in own else "other ") + ("leader" if leads else "follower")
    name = f"{fault.__name__} of {role} for {duration_s:.0f} s, with {left} jobs left"
    return name, jobs, victim in own and fault not in (move, rolling_restart)


def describe(cluster: ChaosCluster, name: str, jobs: set[int]) -> dict[int, object]:
    """Return the status of RQ's jobs, or whether Celery's wait for their visibility time-out."""
    with cluster.nodes[0].connect() as client:
        if name == "rq":
            return {it: client.hget(f"rq:job:{it}", "status") for it in jobs}
        unacked = {int(json.loads(it)[0]["headers"]["id"]) for it in client.hvals("unacked")}
        return {it: "unacked" if it in unacked else "nothing" for it in jobs}


@pytest.mark.parametrize("name", BUSY)
def test_each_job_reaches_a_worker_whichever_node_fails(tmp_path: Path, name: str) -> None:
    with ChaosCluster(tmp_path, mode=databases.STANDALONE) as cluster:
        nodes = [node.client for node in cluster.nodes]
        try:
            app = Backlog(name, tmp_path, nodes, cluster.network.prefix(CLIENTS))
        except Missing as why:
            pytest.skip(str(why))
        with app:
            steps = []
            for step in range(FAULTS):
                steps.append(harm(cluster, app, step))
                print(steps[-1][0], flush=True)
            last = app.send(2 * BUSY[name])
            wait_for(app, lambda: set(app.runs()) >= set(last), "the last jobs have run")
        remains = describe(cluster, name, app.received() - set(app.runs()))
    runs, wrong = Counter(app.runs()), []
    for fault, jobs, may_double in steps:
        never, twice = [it for it in jobs if not runs[it]], [it for it in jobs if runs[it] > 1]
        print(f"{fault}: twice {twice}, dropped by the worker {never}")
        if never or len(twice) > BUSY[name] * may_double:
            wrong.append(fault)
    print(f"{name}: {app.done} jobs, {FAULTS} faults, {app.restarts} exits of the worker")
    print(f"what the tool has of dropped jobs: {remains}")
    assert not wrong
