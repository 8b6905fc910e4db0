"""Stock job libraries retry on nearly full disks, or at their quotas, and lose no job."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from redis import OutOfMemoryError, Redis, ResponseError

from eraft import databases, limits
from eraft.node.disk.disk_budget import DiskBudget
from eraft.node.options import NodeOptions
from eraft.shardkv.urgency import Urgency
from tests.chaos.cluster import FREE_DISK_BYTES, ChaosCluster
from tests.chaos.privileges import real
from tests.cli.local import wait_until
from tests.clients.job_libraries import JobLibrary, install
from tests.clients.library import Missing

RETRIES_S = float(os.environ.get("ERAFT_RETRIES_S", "30"))
LIBRARIES = ("celery", "sidekiq", "dramatiq", "rq", "bullmq")
JOBS = [f"job-{n}" for n in range(8)]
DISK_BYTES = 1024 * limits.MIB
QUOTA_BYTES = limits.MIN_DATABASE_BYTES
BALLAST = bytes(100 * limits.KIB)
BUDGET = DiskBudget.of(NodeOptions("", free_disk_bytes=FREE_DISK_BYTES), DISK_BYTES)

pytestmark = [pytest.mark.downloads, real]


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[ChaosCluster]:
    try:
        for name in LIBRARIES:
            install(name)  # the cluster's network reaches no registry
    except Missing as why:
        pytest.skip(str(why))
    with ChaosCluster(tmp_path, disk_bytes=DISK_BYTES, mode=databases.STANDALONE) as cluster:
        yield cluster


def is_refused(client: Redis) -> bool:
    try:
        client.lpush("probe", "job")
    except ResponseError as error:
        return isinstance(error, OutOfMemoryError) or "MISCONF" in str(error)
    return False


def fill(cluster: ChaosCluster) -> None:
    """Leave room for all but pushes. A node makes more by shortening its log."""
    for node in cluster.nodes:
        node.disk.fill(BUDGET.mark_bytes(Urgency.COMMAND) + 24 * BUDGET.unit_bytes)


def fill_quota(url: str) -> None:
    """Leave room for all but pushes, even if the library's own keys all go."""
    with Redis.from_url(url) as client:
        for number in range(int(1.02 * QUOTA_BYTES / len(BALLAST))):
            client.set(f"ballast:{number}", BALLAST)


@pytest.mark.parametrize("limit", ["disks", "quotas"])
def test_no_job_is_lost_while_producers_are_refused(
    cluster: ChaosCluster, tmp_path: Path, limit: str
) -> None:
    table = cluster.table()["buckets"]
    own = [n for n, it in enumerate(databases.BUCKET_OF) if table[0][0] <= it <= table[0][1]]
    leader = cluster.wait_for_leader(table[0][2])
    front = next(it for it in cluster.nodes if it is not leader)
    with ExitStack() as stack:
        urls = {
            name: f"redis://{front.client}/{it}" for name, it in zip(LIBRARIES, own, strict=False)
        }
        libraries = [stack.enter_context(JobLibrary(it, tmp_path, urls[it])) for it in LIBRARIES]
        client = stack.enter_context(Redis.from_url(urls["sidekiq"]))
        client.config_set("redeliver", "all")  # as Sidekiq's guide says
        for library in libraries:
            (library.directory / "failing").touch()
            library.send(*JOBS)
        if limit == "disks":
            wait_until(lambda: fill(cluster) or is_refused(client), "pushes are refused")
        else:
            for url in urls.values():
                fill_quota(url)
            client.config_set("database-sizes", " ".join(f"{it}={QUOTA_BYTES}" for it in own))
            wait_until(lambda: is_refused(client), "pushes are refused")
        workers = {it.name: it.start_worker() for it in libraries}

        def retry_for(seconds: float) -> None:
            """Also wait until each library has tried some jobs again."""
            end_s, before = (
                time.monotonic() + seconds,
                [len(it.events("began")) for it in libraries],
            )

            def has_retried() -> bool:
                assert is_refused(client)
                make_due(client)
                now = (len(it.events("began")) for it in libraries)
                return all(it > old + 2 * len(JOBS) for it, old in zip(now, before, strict=True))

            while time.monotonic() < end_s:
                has_retried()
                time.sleep(1)
            wait_until(has_retried, "all libraries retry")

        retry_for(RETRIES_S / 2)
        leader.kill()
        cluster.wait_for_leader(table[0][2])
        cluster.start()
        workers["sidekiq"].terminate()
        workers["sidekiq"].wait()
        libraries[LIBRARIES.index("sidekiq")].start_worker()
        retry_for(RETRIES_S / 2)
        assert [it.name for it in libraries if it.run("refused").returncode == 0] == []
        for library in libraries:
            (library.directory / "failing").unlink()
        for library in libraries:
            is_done = lambda it=library: make_due(client) or {*JOBS} <= {*it.events("done")}  # noqa: E731
            wait_until(is_done, f"all jobs of {library.name} are done")
        assert is_refused(client)
        print({it.name: len(it.events("began")) for it in libraries})


def make_due(client: Redis) -> None:
    """Sidekiq waits ever longer between attempts."""
    for job in client.zrangebyscore("retry", time.time() + 5, "+inf"):
        client.zadd("retry", {job: time.time() + 3}, xx=True)
