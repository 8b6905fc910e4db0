"""Stock Django writes ten times the size of its cache beside Celery, and more than a disk holds."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from threading import Event

import pytest
from redis import Redis

from eraft import databases, limits
from tests.chaos.cluster import ChaosCluster
from tests.chaos.privileges import real
from tests.cli.local import wait_until
from tests.clients.application import Application, busy

SIZE_BYTES = 64 * limits.MIB
PAGES = 6000
"""Their mean size is 110 KiB."""
BUCKET = databases.BUCKET_OF[1]
PAGES_AHEAD = 200
"""More than Django writes while a measurement is on its way."""
LENGTHS = """local lengths = {}
for i, key in ipairs(KEYS) do lengths[i] = redis.call('STRLEN', key) end
return lengths"""

pytestmark = [pytest.mark.downloads, real]


@contextmanager
def measured(url: str, django: Application) -> Iterator[list[int]]:
    """Yield a list that gets the size of the cached pages, as a client sees it, again and again.

    KEYS would read all values. In a script, that would hold back the writers.
    """
    sizes_bytes, ended = [], Event()

    def measure() -> None:
        evicted = set()
        with Redis.from_url(url) as client:
            while not ended.wait(0.2):
                done = django.done
                numbers = [*{*range(done + PAGES_AHEAD)} - evicted]
                sizes = client.eval_ro(LENGTHS, len(numbers), *(f":1:page:{it}" for it in numbers))
                evicted |= {n for n, it in zip(numbers, sizes, strict=True) if n < done and not it}
                sizes_bytes.append(sum(sizes))

    with ThreadPoolExecutor(1) as pool:
        measuring = pool.submit(measure)
        try:
            yield sizes_bytes
        finally:
            ended.set()
            measuring.result()


@pytest.mark.usefixtures("packages")
@pytest.mark.parametrize("declared_bytes", [SIZE_BYTES, 100 << 30], ids=["fits", "too-high"])
def test_a_cache_costs_no_job_through_a_failover_and_a_move(
    tmp_path: Path, declared_bytes: int
) -> None:
    (tmp_path / "pages").mkdir()
    with ChaosCluster(tmp_path, disk_bytes=512 * limits.MIB, mode=databases.STANDALONE) as cluster:

        def owner() -> int:
            ranges = cluster.table()["buckets"]
            return next(gid for first, last, gid in ranges if first <= BUCKET <= last)

        leaders = [*map(cluster.wait_for_leader, cluster.groups())]
        front = next(it for it in cluster.nodes if it not in leaders)
        with Redis.from_url(f"redis://{front.client}") as client:
            client.config_set("cache-databases", f"1={declared_bytes}")
        with (
            Application("celery", tmp_path, [front.client]) as celery,
            Application("pages", tmp_path / "pages", [front.client]) as django,
            busy(celery) as wait_for_jobs,
            busy(django) as wait_for_pages,
            measured(f"redis://{front.client}/1", django) as sizes_bytes,
        ):
            wait_for_pages(PAGES // 3)
            cluster.wait_for_leader(owner()).kill()
            wait_for_pages(PAGES // 2)
            cluster.start()
            wait_for_pages(2 * PAGES // 3)
            target = 3 - owner()
            cluster.ask("MOVE", target, BUCKET)
            wait_until(lambda: owner() == target, "the cache has moved")
            wait_for_pages(PAGES)
            wait_for_jobs(0)
    print(f"{celery.done} jobs, {django.done} pages, {max(sizes_bytes) / SIZE_BYTES:.2f} of 64 MiB")
    assert celery.runs() == list(range(celery.done))
    assert celery.complaints() + django.complaints() == []
    assert SIZE_BYTES / 2 < max(sizes_bytes) <= 1.25 * declared_bytes
