"""Caches and rate limits of Python, which use redis-py."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from redis.asyncio.cluster import RedisCluster as AsyncRedisCluster
from redis.cluster import ClusterNode, RedisCluster

from tests.cluster.nodes import Cluster

THREADS = 4
CALLS = 100
LONG_S = 60

pytestmark = [
    pytest.mark.downloads,
    pytest.mark.usefixtures("packages"),
    pytest.mark.filterwarnings("ignore::DeprecationWarning"),  # they call SETEX
]


@pytest.fixture
def addresses(cluster: Cluster) -> Iterator[list[str]]:
    """The addresses of an empty cluster."""
    with cluster.client() as client:
        client.flushall()
    yield [node["client"] for node in cluster.file()["nodes"]]


def call(function: Callable[[], Any]) -> list[Any]:
    """Call a function from several threads at once. Return what it returns, sorted."""
    with ThreadPoolExecutor(THREADS) as pool:
        return sorted(pool.map(lambda _: function(), range(CALLS)))


@pytest.mark.parametrize("name", ["FixedWindow", "SlidingWindowCounter", "MovingWindow"])
def test_limits_lets_no_more_through(addresses: list[str], name: str) -> None:
    from limits import parse, storage, strategies

    store = storage.storage_from_string(f"redis+cluster://{','.join(addresses)}")
    limiter, rate = getattr(strategies, f"{name}RateLimiter")(store), parse("10/hour")
    assert sum(call(lambda: limiter.hit(rate, "user"))) == 10
    assert not limiter.test(rate, "user")
    limiter.clear(rate, "user")
    assert limiter.hit(rate, "user")
    store.storage.close()


def test_dogpile_makes_a_value_once(addresses: list[str]) -> None:
    from dogpile.cache import make_region

    nodes = [ClusterNode(host, int(port)) for host, port in (it.split(":") for it in addresses)]
    region = make_region().configure(
        "dogpile.cache.redis_cluster",
        arguments={
            "startup_nodes": nodes,
            "distributed_lock": True,
            "lock_timeout": LONG_S,
            "redis_expiration_time": LONG_S,
            "thread_local_lock": False,
        },
    )
    made: list[int] = []

    def make() -> int:
        made.append(1)
        return len(made)

    assert call(lambda: region.get_or_create("key", make)) == [1] * CALLS
    region.delete("key")
    assert region.get_or_create("key", make) == 2
    region.backend.writer_client.close()


def test_django_redis_counts_each_call(addresses: list[str]) -> None:
    from django.conf import settings

    if not settings.configured:
        settings.configure(DJANGO_REDIS_CONNECTION_FACTORY=f"{__name__}.ClusterFactory")
    from django_redis.cache import RedisCache

    cache = RedisCache(f"redis://{addresses[0]}", {})
    assert cache.add("count", 0)
    assert not cache.add("count", 5)
    assert call(lambda: cache.incr("count")) == [*range(1, CALLS + 1)]
    assert cache.get("count") == CALLS
    cache.set_many({"list": [1], "text": "a"}, timeout=LONG_S)
    assert 0 < cache.ttl("list") <= LONG_S
    assert cache.delete_many(["list", "count"]) == 2
    assert cache.get("text") == "a"
    cache.clear()
    assert cache.get("text") is None
    cache.client.get_client().close()


class ClusterFactory:
    """What django-redis needs for a cluster."""

    def __init__(self, options: dict[str, Any]) -> None:
        pass

    def connect(self, url: str) -> Any:
        return RedisCluster.from_url(url)


def test_aiocache_with_a_cluster_client(addresses: list[str]) -> None:
    from aiocache import Cache
    from aiocache.lock import RedLock

    async def use() -> None:
        cache = Cache(Cache.REDIS)
        host, port = addresses[0].split(":")
        cache.client = AsyncRedisCluster(host, int(port))
        made: list[int] = []

        async def get_or_make() -> None:
            async with RedLock(cache, "key", lease=LONG_S):
                if not await cache.get("key"):
                    made.append(1)
                    await cache.set("key", {"a": 1}, ttl=LONG_S)

        await asyncio.gather(*(get_or_make() for _ in range(THREADS)))
        assert made == [1]
        counts = await asyncio.gather(*(cache.increment("count") for _ in range(CALLS)))
        assert sorted(counts) == [*range(1, CALLS + 1)]
        assert await cache.delete("key")
        await cache.client.aclose()

    asyncio.run(use())
