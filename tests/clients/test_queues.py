"""Job queues and a rate limit on collections, while their leader dies and their bucket moves."""

from __future__ import annotations

import itertools
import os
import subprocess
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

import pytest

from eraft._impl import hashing
from eraft.tools.cluster_client import admin
from eraft.types import BUCKETS
from tests.cli.local import WAIT_S, wait_until
from tests.clients.library import Missing, build_node
from tests.cluster.nodes import Cluster

TAG = "{jobs}"
BUCKET = hashing.bucket_of(TAG.encode())
HOME, AWAY = (1, 2) if BUCKET < BUCKETS // 2 else (2, 1)
PROGRESS = 40
"""So many jobs are done before and after each fault."""
JOBS_PER_S = 100
THREADS = 4
CLEANED_JOBS = int(os.environ.get("ERAFT_CLEANED_JOBS", "2000"))
"""BullMQ cleans up to 10,000 in one script. To complete so many first takes long."""

pytestmark = pytest.mark.downloads


@pytest.fixture
def addresses(cluster: Cluster) -> Iterator[list[str]]:
    """The addresses of an empty cluster, whose buckets are in their usual groups afterwards."""
    with cluster.client() as client:
        client.flushall()
    yield [node["client"] for node in cluster.file()["nodes"]]
    cluster.repair()
    move(cluster, "n1", HOME)


@pytest.fixture
def bullmq() -> list[str]:
    try:
        return build_node("bullmq")
    except Missing as why:
        pytest.skip(str(why))


def move(cluster: Cluster, name: str, gid: int) -> None:
    """Ask the node with this name to move the bucket, and wait until it has arrived."""

    def moved() -> bool:
        table = cluster.table(name)
        return not table["moves"] and not table["wanted"]

    admin.ask(cluster.node(name)["admin"], "META", "MOVE", gid, BUCKET)
    wait_until(moved, f"the bucket is with group {gid}")


def kill_and_move(cluster: Cluster, done: Callable[[], int]) -> None:
    """Kill the bucket's leader, and then move the bucket. `done` has to grow after each."""

    def wait_more() -> None:
        enough = done() + PROGRESS
        wait_until(lambda: done() >= enough, "more jobs are done")

    wait_more()
    cluster.do("kill", cluster.wait_for_leader(HOME))
    wait_more()
    move(cluster, cluster.wait_for_leader(0), AWAY)
    wait_more()


@contextmanager
def repeating(call: Callable[[int], object]) -> Iterator[None]:
    """Call a function with 0, 1, 2 ... from several threads. Its errors are raised at the end."""
    numbers, stopping = itertools.count(), threading.Event()

    def repeat() -> None:
        while not stopping.wait(THREADS / JOBS_PER_S):
            call(next(numbers))

    with ThreadPoolExecutor(THREADS) as pool:
        threads = [pool.submit(repeat) for _ in range(THREADS)]
        try:
            yield
        finally:
            stopping.set()
            for thread in threads:
                thread.result()


def test_bullmq_does_each_job(cluster: Cluster, addresses: list[str], bullmq: list[str]) -> None:
    command = [*bullmq, "faults", str(JOBS_PER_S), *addresses]
    with subprocess.Popen(command, stdin=subprocess.PIPE) as program, cluster.client() as client:

        def completed() -> int:
            assert program.poll() is None
            return int(client.zcard(f"{TAG}:queue:completed"))

        try:
            kill_and_move(cluster, completed)
            program.communicate(timeout=WAIT_S)
        finally:
            program.kill()
    assert program.returncode == 0


@pytest.mark.parametrize("task", ["clean", "backlog"])
def test_bullmq_removes_thousands_of_jobs_at_once(
    cluster: Cluster, addresses: list[str], bullmq: list[str], task: str
) -> None:
    command = [*bullmq, task, str(CLEANED_JOBS), *addresses]
    subprocess.run(command, timeout=WAIT_S + CLEANED_JOBS / JOBS_PER_S, check=True)
    assert cluster.groups(cluster.wait_for_leader(HOME))[HOME]["keys"] == 0


@pytest.mark.usefixtures("packages", "addresses")
def test_dramatiq_does_each_job(cluster: Cluster) -> None:
    import dramatiq
    from dramatiq.brokers.redis import MAINTENANCE_SCALE, RedisBroker

    sent: set[int] = set()
    tried: set[int] = set()
    done: set[int] = set()

    def job(number: int) -> None:
        if number % 5 == 0 and number not in tried:
            tried.add(number)
            raise dramatiq.Retry(delay=50)
        done.add(number)

    @contextmanager
    def working(client: Any, **options: int) -> Iterator[Any]:
        broker = RedisBroker(client=client, namespace=TAG, **options)
        worker = dramatiq.Worker(broker, worker_threads=THREADS, worker_timeout=100)
        actor = dramatiq.actor(job, broker=broker)
        worker.start()
        try:
            yield actor
        finally:
            worker.stop()

    def send(number: int) -> None:
        actor.send_with_options(args=(number,), delay=200 if number % 3 == 0 else None)
        sent.add(number)

    with cluster.client(decode_responses=False) as client:
        with working(client) as actor, repeating(send):
            kill_and_move(cluster, lambda: len(done))
        # Jobs whose fetch was not answered stay with their worker, until another finds it dead.
        with working(client, heartbeat_timeout=1000, maintenance_chance=MAINTENANCE_SCALE) as actor:
            wait_until(lambda: done == sent, "each job is done")
            actor.broker.join(actor.queue_name, timeout=WAIT_S * 1000)
            heartbeats = f"{TAG}:__heartbeats__"
            wait_until(lambda: client.zcard(heartbeats) == 1, "the first worker is forgotten")


@pytest.mark.usefixtures("packages")
def test_the_moving_window_of_limits_forgets_no_hit(cluster: Cluster, addresses: list[str]) -> None:
    from limits import parse, storage, strategies

    store = storage.storage_from_string(f"redis+cluster://{','.join(addresses)}")
    limiter, rate = strategies.MovingWindowRateLimiter(store), parse("10000/hour")
    hits: list[bool] = []
    with store.storage:
        with repeating(lambda _: hits.append(limiter.hit(rate, TAG))):
            kill_and_move(cluster, lambda: len(hits))
        remaining = limiter.get_window_stats(rate, TAG).remaining
        assert all(hits)
        # redis-py sends a hit again if the leader dies before its reply.
        assert len(hits) <= rate.amount - remaining <= len(hits) + THREADS
        assert not limiter.hit(rate, TAG, cost=remaining + 1)
        assert limiter.hit(rate, TAG, cost=remaining)
        assert not limiter.hit(rate, TAG)
