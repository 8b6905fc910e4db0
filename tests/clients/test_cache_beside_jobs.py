"""Stock applications write five times the size of their cache beside Celery, and cost no job.

ERAFT_CACHE_MIB gives Django's cache another size, such as 2048.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from threading import Event

import pytest
from redis import Redis

from eraft import databases, limits
from tests.chaos.cluster import ChaosCluster
from tests.chaos.privileges import real
from tests.clients.application import Application, busy
from tests.clients.guide import skipping

SIZE_BYTES = limits.MIN_DATABASE_BYTES
DJANGO_BYTES = int(os.environ.get("ERAFT_CACHE_MIB", "16")) * limits.MIB
DISK_BYTES = 512 * limits.MIB
PAGE_BYTES = 110 * limits.KIB
"""The mean size of Django's pages."""
ITEM_BYTES = 20 * limits.KIB
"""The size of what a job of the other applications writes."""
BUCKET = databases.BUCKET_OF[1]
PAGES_AHEAD = 200
"""More than Django writes while a measurement is on its way."""
LENGTHS = """local lengths = {}
for i, key in ipairs(KEYS) do lengths[i] = redis.call('STRLEN', key) end
return lengths"""

Measure = Callable[[Redis, Application], int]

pytestmark = [pytest.mark.downloads, real, pytest.mark.usefixtures("packages")]


def by_info(client: Redis, _: Application) -> int:
    return client.info("memory")["used_memory"]


def by_pages() -> Measure:
    """Return a measure of Django's pages as a client sees them, which does not trust eraft's own.

    KEYS would read all values. In a script, that would hold back the writers.
    """
    evicted = set()

    def measure(client: Redis, django: Application) -> int:
        done = django.done
        numbers = [*{*range(done + PAGES_AHEAD)} - evicted]
        sizes = client.eval_ro(LENGTHS, len(numbers), *(f":1:page:{it}" for it in numbers))
        evicted.update(n for n, it in zip(numbers, sizes, strict=True) if n < done and not it)
        return sum(sizes)

    return measure


@contextmanager
def measured(url: str, application: Application, measure: Measure) -> Iterator[list[int]]:
    """Yield a list that gets the size of the cache again and again."""
    sizes_bytes, ended = [], Event()

    def repeat() -> None:
        with Redis.from_url(url) as client:
            took_s = 0.0
            # Measuring a large cache takes seconds, and holds back its writers meanwhile.
            while not ended.wait(max(0.2, 10 * took_s)):
                began_s = time.monotonic()
                sizes_bytes.append(measure(client, application))
                took_s = time.monotonic() - began_s

    with ThreadPoolExecutor(1) as pool:
        measuring = pool.submit(repeat)
        try:
            yield sizes_bytes
        finally:
            ended.set()
            measuring.result()


def run_beside_celery(
    directory: Path,
    name: str,
    size: str,
    items: int,
    measure: Measure,
    disk_bytes: int = DISK_BYTES,
) -> int:
    """Let an application write its items through a failover and a move; return the peak size."""
    (directory / name).mkdir()
    with ChaosCluster(directory, disk_bytes=disk_bytes, mode=databases.STANDALONE) as cluster:

        def owner() -> int:
            ranges = cluster.table()["buckets"]
            return next(gid for first, last, gid in ranges if first <= BUCKET <= last)

        leaders = [*map(cluster.wait_for_leader, cluster.groups())]
        front = next(it for it in cluster.nodes if it not in leaders)
        with Redis.from_url(f"redis://{front.client}") as client:
            client.config_set("database-sizes", f"1={size}")
        with skipping():
            application = Application(name, directory / name, [front.client])
        with (
            Application("celery", directory, [front.client]) as celery,
            application,
            busy(celery, pause_s=0.5) as wait_for_jobs,
            busy(application) as wait_for_items,
            measured(f"redis://{front.client}/1", application, measure) as sizes_bytes,
        ):
            wait_for_items(items // 3)
            cluster.wait_for_leader(owner()).kill()
            wait_for_items(items // 2)
            cluster.start()
            wait_for_items(2 * items // 3)
            target = 3 - owner()
            cluster.ask("MOVE", target, BUCKET)
            while owner() != target:  # a large cache needs more than one wait
                wait_for_items(application.done + 100)
                assert application.done < 10 * items, "the cache does not move"
            wait_for_items(max(items, application.done + items // 4))
            wait_for_jobs(0)
    peak_mib = max(sizes_bytes) / limits.MIB
    print(f"{name}: {application.done} items, at most {peak_mib:.1f} MiB, {celery.done} jobs")
    assert celery.runs() == list(range(celery.done))
    assert celery.complaints() + application.complaints() == []
    return max(sizes_bytes)


@pytest.mark.parametrize(
    ("name", "policy"),
    [("symfony", "volatile"), ("laravel", "volatile"), ("lists", "allkeys"), ("lock", "volatile")],
)
def test_a_cache_keeps_its_size_whatever_its_keys_are(tmp_path: Path, name: str, policy: str):
    items = 5 * SIZE_BYTES // ITEM_BYTES
    peak_bytes = run_beside_celery(tmp_path, name, f"{SIZE_BYTES}:{policy}", items, by_info)
    assert 0.9 * SIZE_BYTES < peak_bytes <= 1.25 * SIZE_BYTES


def test_the_cache_of_django_keeps_its_size_as_its_client_sees_it(tmp_path: Path) -> None:
    pages, disk_bytes = 5 * DJANGO_BYTES // PAGE_BYTES, DISK_BYTES + 8 * DJANGO_BYTES
    size = f"{DJANGO_BYTES}:allkeys"
    peak_bytes = run_beside_celery(tmp_path, "pages", size, pages, by_pages(), disk_bytes)
    assert 0.9 * DJANGO_BYTES < peak_bytes <= 1.25 * DJANGO_BYTES


def test_a_cache_that_is_larger_than_the_disks_costs_no_job(tmp_path: Path) -> None:
    pages = 5 * DISK_BYTES // 4 // PAGE_BYTES
    peak_bytes = run_beside_celery(tmp_path, "pages", "100gb:allkeys", pages, by_pages())
    assert 2 * SIZE_BYTES < peak_bytes < DISK_BYTES
