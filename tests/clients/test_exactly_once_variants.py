"""The exactly-once clients for asyncio, and those for standalone mode."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import Any

import pytest
from redis import exceptions

from eraft.client import ExactlyOnceRedis
from eraft.client import asyncio as for_asyncio
from eraft.types import split_address
from tests.clients.breaking_proxy import Proxies
from tests.cluster.nodes import Cluster, Node

pytestmark = pytest.mark.slow


CHANCE = 0.05


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    node = Node(tmp_path_factory.mktemp("once") / "n1").format()
    try:
        node.start().open(mode="standalone")
        yield node
    finally:
        node.end()


def url_of(node: Node, proxies: Proxies) -> str:
    return "redis://{}:{}/2".format(*proxies.of(split_address(node.client)))


def has_lost_enough(proxies: Proxies) -> bool:
    return min(proxies.lost["request"], proxies.lost["reply"]) >= 8


async def check_counting(client: Any, proxies: Proxies) -> None:
    replies: list[float] = []

    async def count() -> None:
        while not has_lost_enough(proxies):
            replies.append(await client.incrbyfloat("tasks", 1))

    assert await client.set("other", 1) is True
    await client.set("tasks", 0)
    proxies.chance = CHANCE
    await asyncio.gather(*(count() for _ in range(4)))
    assert await client.delete("tasks", "other", "neither") == 2
    proxies.chance = 0
    assert sorted(replies) == [*range(1, len(replies) + 1)]
    assert await client.get("tasks") is None


@pytest.mark.system
def test_tasks_count_once_in_cluster_mode(cluster: Cluster) -> None:
    addresses = [node["client"] for node in cluster.file()["nodes"]]

    async def run(proxies: Proxies) -> None:
        first = proxies.of(split_address(addresses[0]))
        async with for_asyncio.ExactlyOnce(*first, address_remap=proxies.of) as client:
            await check_counting(client, proxies)
            gid = 1 + client.keyslot("tasks") // 8192
            cluster.do("kill", cluster.wait_for_leader(gid))
            assert await client.incr("tasks") == 1

    with Proxies(addresses) as proxies:
        asyncio.run(run(proxies))


@pytest.mark.system
def test_tasks_count_once_in_standalone_mode(node: Node) -> None:
    async def run(proxies: Proxies) -> None:
        async with for_asyncio.ExactlyOnceRedis.from_url(url_of(node, proxies)) as client:
            await check_counting(client, proxies)

    with Proxies([node.client]) as proxies:
        asyncio.run(run(proxies))


@pytest.mark.parametrize("protocol", [2, 3])
def test_writes_and_reads_outlive_connections_in_standalone_mode(node: Node, protocol: int) -> None:
    with (
        Proxies([node.client]) as proxies,
        ExactlyOnceRedis.from_url(url_of(node, proxies), protocol=protocol) as client,
    ):
        assert client.mset({"a": 0, "b": 0}) is True
        proxies.chance, count = CHANCE, 0
        while not has_lost_enough(proxies):
            count += 1
            assert client.incr("a") == count
            assert client.eval("return redis.call('incr', KEYS[2])", 2, "a", "b") == count
            assert client.mget("a", "b") == [b"%d" % count] * 2


@pytest.mark.ci
def test_errors_reach_the_application_in_standalone_mode(node: Node) -> None:
    with Proxies([node.client]) as proxies:
        with ExactlyOnceRedis(*split_address(node.client)) as client:
            assert client.set("text", "a")
            with pytest.raises(exceptions.ResponseError, match="not an integer"):
                client.incr("text")
        with ExactlyOnceRedis.from_url(url_of(node, proxies), within_s=0.1) as client:
            assert client.ping()
            proxies.chance = 1
            with pytest.raises(exceptions.TimeoutError, match="outcome unknown after 0.1 s"):
                client.incr("lost")
