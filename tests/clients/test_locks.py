"""Locks of redis-py, which are a key with a time to live and three scripts."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from redis.exceptions import LockError, LockNotOwnedError
from redis.lock import Lock

from eraft.client import ExactlyOnce
from eraft.types import BUCKETS
from tests.cli.local import wait_until
from tests.cluster.nodes import Cluster
from tests.docs.pages import blocks

pytestmark = pytest.mark.slow


THREADS = 4
ROUNDS = 25
"""How often the lock is taken before and after a leader dies."""
LONG_S = 60.0
SHORT_S = 0.1

ACQUIRE, WRITE = blocks("guides/locks.md", "lua")


class FencedLock(Lock):
    """A lock that gives each holder a fencing token."""

    fence: int | None = None

    def do_acquire(self, token: str) -> bool:
        keys = [self.name, "{job}holders"]
        self.fence = self.redis.eval(ACQUIRE, 2, *keys, token, int(self.timeout * 1000))
        return self.fence is not None


@pytest.fixture
def client(cluster: Cluster) -> Iterator[Any]:
    host, port = cluster.node("n1")["client"].split(":")
    with ExactlyOnce(host, int(port), decode_responses=True) as client:
        client.flushall()
        yield client


def test_a_lock_has_one_holder(cluster: Cluster) -> None:
    with cluster.client() as client:
        lock, other = (client.lock("lock", timeout=LONG_S, blocking=False) for _ in range(2))
        assert lock.acquire()
        assert not other.acquire()
        assert lock.extend(LONG_S)
        assert LONG_S < client.ttl("lock") <= 2 * LONG_S
        assert lock.reacquire()
        assert client.ttl("lock") <= LONG_S
        with pytest.raises(LockError):
            other.release()
        lock.release()
        assert other.acquire()
        other.release()


@pytest.mark.system
def test_a_lock_has_one_holder_while_a_leader_dies(cluster: Cluster, client: Any) -> None:
    """The threads count with two commands. So one increment is lost if two have the lock."""
    stopping = threading.Event()

    def count() -> int:
        rounds = 0
        while not stopping.is_set():
            with client.lock("{job}lock", timeout=LONG_S, sleep=0.001):
                client.set("{job}count", int(client.get("{job}count")) + 1)
            rounds += 1
        return rounds

    def wait_more() -> None:
        enough = int(client.get("{job}count")) + ROUNDS
        wait_until(lambda: int(client.get("{job}count")) >= enough, "the threads count")

    client.set("{job}count", 0)
    gid = 1 if client.keyslot("{job}") < BUCKETS // 2 else 2
    with ThreadPoolExecutor(THREADS) as pool:
        threads = [pool.submit(count) for _ in range(THREADS)]
        try:
            wait_more()
            cluster.do("kill", cluster.wait_for_leader(gid))
            wait_more()
        finally:
            stopping.set()
    assert client.get("{job}count") == str(sum(thread.result() for thread in threads))


def test_a_holder_that_comes_back_too_late_writes_nothing(client: Any) -> None:
    write = client.register_script(WRITE)
    paused = FencedLock(client, "{job}lock", timeout=SHORT_S)
    assert paused.acquire()
    assert write(["{job}holders", "{job}result"], [paused.fence, "first"])
    later = FencedLock(client, "{job}lock", timeout=LONG_S)
    assert later.acquire()
    assert not write(["{job}holders", "{job}result"], [paused.fence, "late"])
    with pytest.raises(LockNotOwnedError):
        paused.release()
    assert client.get("{job}result") == "first"
    assert write(["{job}holders", "{job}result"], [later.fence, "second"])
    later.release()
