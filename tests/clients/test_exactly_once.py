"""`eraft.client.ExactlyOnce`: no write is lost or repeated, whatever happens to connections."""

from __future__ import annotations

import socket
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from redis import Connection, ConnectionPool, Redis, exceptions
from redis.cluster import RedisCluster, get_connection

from eraft.client import ExactlyOnce
from eraft.tools.cluster_client import admin
from eraft.types import BUCKETS
from tests.cli.local import wait_until
from tests.clients.breaking_proxy import Proxies
from tests.cluster.nodes import Cluster

pytestmark = pytest.mark.slow


THREADS = 4
KEYS = [f"counter{n}" for n in range(6)]
CALLS = 40
"""How many replies a thread gets between two events."""
CHANCE = 0.01


@pytest.fixture
def proxies(cluster: Cluster) -> Iterator[Proxies]:
    with Proxies(node["client"] for node in cluster.file()["nodes"]) as proxies:
        yield proxies


def connect(kind: type[RedisCluster], cluster: Cluster, proxies: Proxies, **options: Any) -> Any:
    host, port = cluster.node("n1")["client"].split(":")
    host, port = proxies.of((host, int(port)))
    return kind(host=host, port=port, address_remap=proxies.of, **options)


class Counting:
    """Threads that increment counters, and keep what they got."""

    def __init__(self, client: Any, pool: ThreadPoolExecutor) -> None:
        self.replies: dict[str, list[int]] = defaultdict(list)
        self.answered = [0] * THREADS
        self._client = client
        self._stopping = threading.Event()
        self._threads = [pool.submit(self._run, number) for number in range(THREADS)]

    def stop(self) -> None:
        """End the threads. Raise the error of one that has failed."""
        self._stopping.set()
        for thread in self._threads:
            thread.result()

    def _run(self, number: int) -> None:
        while not self._stopping.is_set():
            key = KEYS[(self.answered[number] + number) % len(KEYS)]
            self.replies[key].append(self._client.incr(key))
            self.answered[number] += 1

    def wait_more(self) -> None:
        """Wait until every thread has got more replies."""
        enough = [count + CALLS for count in self.answered]

        def answered() -> bool:
            failed = any(thread.done() for thread in self._threads)
            return failed or all(map(int.__ge__, self.answered, enough))

        wait_until(answered, "every thread has its replies")


@pytest.mark.system
def test_every_increment_counts_once(cluster: Cluster, proxies: Proxies) -> None:
    where = cluster.node("n1")["admin"]

    def moved() -> bool:
        table = admin.ask(where, "META", "QUERY")
        return not table["moves"] and not table["wanted"]

    with (
        connect(ExactlyOnce, cluster, proxies) as client,
        ThreadPoolExecutor(THREADS) as pool,
    ):
        client.delete(*KEYS)
        proxies.chance = CHANCE
        counting = Counting(client, pool)
        try:
            counting.wait_more()
            for gid in (2, 1):
                admin.ask(where, "META", "MOVE", gid, f"0-{BUCKETS // 2 - 1}")
                wait_until(moved, f"the buckets are with group {gid}")
                counting.wait_more()
            cluster.do("kill", cluster.wait_for_leader(2))
            counting.wait_more()
        finally:
            counting.stop()
        proxies.chance = 0
        for key in KEYS:
            assert sorted(counting.replies[key]) == list(range(1, int(client.get(key)) + 1))
    assert min(proxies.lost["request"], proxies.lost["reply"]) > 0


def test_the_proxies_end_before_their_clients() -> None:
    """When redis-py reads a new map of the cluster, it may leave connections open."""
    with socket.create_server(("127.0.0.1", 0)) as node:
        address = node.getsockname()
        with Proxies([f"{address[0]}:{address[1]}"]) as proxies:
            client = socket.create_connection(proxies.of(address))
            accepted = node.accept()[0]
        for end in (client, accepted):
            end.close()


ON_COLLECTIONS: list[Callable[[Any], Any]] = [
    lambda client: client.rpush("{c}list", 1, 2),
    lambda client: client.lmpop(2, "{c}none", "{c}list", direction="LEFT"),
    lambda client: client.sort("{c}list", store="{c}sorted"),
    lambda client: client.zadd("{c}scores", {"a": 1.5}),
    lambda client: client.zunionstore("{c}union", ["{c}scores"]),
    lambda client: client.zpopmin("{c}union", 2),
    lambda client: client.xadd("{c}stream", {"f": "v"}, id="1-1"),
    lambda client: client.xgroup_create("{c}stream", "streams", "0"),
    lambda client: client.xreadgroup("streams", "reader", {"{c}stream": ">"}, count=1),
]
"""Writes with all kinds of key specifications."""


def several_replies(client: Any) -> list[Any]:
    """Return what commands of different kinds answer, beginning with an empty cluster."""
    client.flushall()
    client.set_response_callback("APPEND", str)
    script = client.register_script("return {redis.call('incrby', KEYS[1], ARGV[1]), false, 'x'}")
    return [
        client.set("a", 1),
        client.set("a", 2, nx=True),
        client.set("a", 3, get=True),
        client.incrbyfloat("a", 1.5),
        client.expire("a", 100),
        client.getdel("a"),
        client.mset({"{b}1": 1, "{b}2": 2}),
        client.mset_nonatomic({"c": 1, "d": 2}),
        client.delete("{b}1", "c", "d", "nothing"),
        client.bitfield("e").incrby("u8", 0, 1).execute(),
        client.eval("return redis.call('append', KEYS[1], 'x')", 1, "e"),
        client.append("e", "x"),
        client.eval("return 'without keys'", 0),
        script(keys=["f"], args=[5]),
        client.mget("{b}1", "{b}2"),
        client.exists("a", "e", "f"),
        *(write(client) for write in ON_COLLECTIONS),
    ]


@pytest.mark.parametrize("options", [{"protocol": 2}, {"protocol": 3, "decode_responses": True}])
def test_replies_have_the_types_of_redis_py(cluster: Cluster, options: dict[str, Any]) -> None:
    host, port = cluster.node("n1")["client"].split(":")
    with RedisCluster(host, int(port), **options) as plain:
        expected = several_replies(plain)
    with ExactlyOnce(host, int(port), **options) as client:
        assert repr(several_replies(client)) == repr(expected)


def test_errors_reach_the_application(cluster: Cluster, proxies: Proxies) -> None:
    with connect(ExactlyOnce, cluster, proxies, within_s=0.2) as client:
        client.set("text", "a")
        with pytest.raises(exceptions.ResponseError, match="not an integer"):
            client.incr("text")
        with pytest.raises(exceptions.NoScriptError):
            client.evalsha("0" * 40, 1, "text")
        proxies.chance = 1
        for write in (client.incr, client.delete):
            with pytest.raises(exceptions.TimeoutError, match="outcome unknown after 0.2 s"):
                write("text")
    with pytest.raises(ValueError, match="at most 60"):
        ExactlyOnce("127.0.0.1", within_s=61)


def raise_first(monkeypatch: pytest.MonkeyPatch, name: str, errors: list[Exception]) -> None:
    """Let redis-py raise these errors before it sends a command of this name."""
    send = RedisCluster.execute_command

    def execute(client: RedisCluster, *args: Any, **options: Any) -> Any:
        if args[0] == name and errors:
            raise errors.pop()
        return send(client, *args, **options)

    monkeypatch.setattr(RedisCluster, "execute_command", execute)


def test_writes_get_a_token_wherever_their_keys_are(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    errors: list[Exception] = []
    raise_first(monkeypatch, "ERAFT.ONCE", errors)
    host, port = cluster.node("n1")["client"].split(":")
    with ExactlyOnce(host, int(port)) as client:
        client.flushall()
        for write in ON_COLLECTIONS:
            errors.append(exceptions.ResponseError("TIMEOUT outcome unknown"))
            assert write(client)
            assert not errors


def test_blocking_commands_wait(cluster: Cluster) -> None:
    host, port = cluster.node("n1")["client"].split(":")
    with ExactlyOnce(host, int(port)) as client:
        client.xgroup_create("waited", "group", mkstream=True)
        started_s = time.monotonic()
        assert client.blpop(["empty"], 0.1) is None
        assert not client.xreadgroup("group", "reader", {"waited": ">"}, block=100)
        assert time.monotonic() - started_s > 0.18


def test_another_thread_may_close_the_connection(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Threads share connections and the map of the cluster. redis-py then raises these errors."""
    errors = [
        ValueError("I/O operation on closed file."),
        AttributeError("readline"),
        RuntimeError("dictionary keys changed during iteration"),
    ]
    raise_first(monkeypatch, "ERAFT.ONCE", errors)
    host, port = cluster.node("n1")["client"].split(":")
    with ExactlyOnce(host, int(port)) as client:
        client.delete("closed")
        assert client.incr("closed") == 1
    assert not errors


def test_functions_are_sent_until_they_are_answered(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    errors = [
        exceptions.ResponseError("TIMEOUT outcome unknown"),
        exceptions.ResponseError("MISCONF eraft refuses writes: the disk is full"),
    ]
    raise_first(monkeypatch, "ERAFT.ONCE", errors)
    host, port = cluster.node("n1")["client"].split(":")
    with (
        ExactlyOnce(host, int(port)) as client,
        pytest.raises(exceptions.ResponseError, match="Function not found"),
    ):
        client.fcall("nosuch", 1, "a")
    assert not errors


def test_oom_is_the_reply_only_if_no_earlier_attempt_is_in_doubt(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    full = exceptions.OutOfMemoryError("command not allowed when used memory > 'maxmemory'.")
    errors: list[Exception] = [full]
    raise_first(monkeypatch, "ERAFT.ONCE", errors)
    host, port = cluster.node("n1")["client"].split(":")
    with ExactlyOnce(host, int(port)) as client:
        with pytest.raises(exceptions.OutOfMemoryError):
            client.set("full", 1)
        errors += (full, exceptions.ResponseError("MISCONF eraft refuses writes"))
        with pytest.raises(exceptions.OutOfMemoryError):
            client.set("full", 1)
        lost = exceptions.ResponseError("TIMEOUT outcome unknown")
        errors += (full, lost)
        assert client.set("full", 1)
    assert not errors


def test_reads_follow_a_bucket_that_moves(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    errors = [exceptions.ClusterError("TTL exhausted.")]  # after a single redirection
    raise_first(monkeypatch, "GET", errors)
    host, port = cluster.node("n1")["client"].split(":")
    with ExactlyOnce(host, int(port)) as client:
        assert client.get("nothing") is None
    assert not errors


def test_a_connection_is_released_once(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    """After a second time two threads may have it. Each then gets the replies of the other."""
    errors = [exceptions.ConnectionError("there is no connection"), None]
    refusals = [exceptions.TryAgainError("the leader has changed")]
    connect, parse, release = get_connection, Redis.parse_response, ConnectionPool.release
    released_twice = []

    def fail(client: Redis, *args: Any) -> Connection:
        if error := errors.pop() if errors else None:
            raise error
        return connect(client, *args)

    def refuse(client: Redis, connection: Connection, name: str, **options: Any) -> Any:
        if name == "ERAFT.ONCE" and refusals:
            connection.disconnect()
            raise refusals.pop()
        return parse(client, connection, name, **options)

    def watch(pool: ConnectionPool, connection: Connection) -> None:
        if connection not in pool._in_use_connections:
            released_twice.append(connection)
        release(pool, connection)

    host, port = cluster.node("n1")["client"].split(":")
    with ExactlyOnce(host, int(port)) as client:
        client.delete("released")
        monkeypatch.setattr("redis.cluster.get_connection", fail)
        monkeypatch.setattr(Redis, "parse_response", refuse)
        monkeypatch.setattr(ConnectionPool, "release", watch)
        assert client.incr("released") == 1
    assert not errors
    assert not refusals
    assert not released_twice
