"""A producer and a worker, which find their node as Jedis does: by the last event of any node."""

from __future__ import annotations

import itertools
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Self, TypeVar

from redis import Redis, RedisError
from redis.backoff import NoBackoff
from redis.retry import Retry

from tests.cli.local import wait_until

Address = tuple[str, int]
_T = TypeVar("_T")

MASTER_NAME = "mymaster"
TIMEOUT_S = 10.0
PAUSE_S = 0.05
"""Between two jobs, and before another attempt."""


def connect(address: Address) -> Redis:
    return Redis(
        *address, socket_timeout=TIMEOUT_S, socket_connect_timeout=1, retry=Retry(NoBackoff(), 0)
    )


class Application(ExitStack):
    """A context in which jobs flow. `jobs` is their queue, and the set `done` has their results."""

    def __init__(self) -> None:
        super().__init__()
        self.master: Address | None = None
        self.events: list[str] = []
        """Each change of `master`, with the node that has caused it."""
        self.acknowledged: set[int] = set()
        self.done: set[int] = set()
        self.runs = 0
        self._sentinels: set[Address] = set()
        self._numbers = itertools.count()
        self._producing = threading.Lock()
        self._is_paused = False
        self._stopping = threading.Event()
        self._threads: list[threading.Thread] = []

    def __enter__(self) -> Self:
        self.callback(self._stop)
        self._repeat(self._produce)
        self._repeat(self._work)
        return self

    def _stop(self) -> None:
        self._stopping.set()
        for thread in self._threads:
            thread.join()

    def _repeat(self, attempt: Callable[[], object]) -> None:
        def run() -> None:
            while not self._stopping.wait(PAUSE_S):
                with suppress(RedisError):
                    attempt()

        self._threads.append(threading.Thread(target=run))
        self._threads[-1].start()

    def follow(self, sentinel: Address) -> None:
        """Listen to one more node, for ever: nobody tells an application of a removal."""
        if sentinel not in self._sentinels:
            self._sentinels.add(sentinel)
            self._repeat(lambda: self._listen(sentinel))

    def _listen(self, sentinel: Address) -> None:
        self._stopping.wait(0.5)
        with connect(sentinel) as client, client.pubsub() as events:
            events.subscribe("+switch-master")
            events.get_message(timeout=TIMEOUT_S)
            asked = ("SENTINEL", "GET-MASTER-ADDR-BY-NAME", MASTER_NAME)
            if named := client.execute_command(*asked):
                self._switch(sentinel, *named)
            while not self._stopping.is_set():
                message = events.get_message(timeout=1)
                if message is None:
                    events.ping()  # a machine that has lost its power resets the connection then
                elif message["type"] == "message":
                    self._switch(sentinel, *message["data"].split()[3:])

    def _switch(self, sentinel: Address, host: bytes, port: bytes) -> None:
        master = host.decode(), int(port)
        if master != self.master:
            self.events.append(f"{time.strftime('%T')} {sentinel} names {master}")
        self.master = master

    def _at_master(self, action: Callable[[Redis], _T]) -> _T:
        if self.master is None:
            raise RedisError("no node has named a master")
        with connect(self.master) as client:
            return action(client)

    def served(self, action: Callable[[Redis], _T]) -> _T:
        """Repeat some commands until the master has answered them all."""

        def attempt() -> list[_T] | None:
            with suppress(RedisError):
                return [self._at_master(action)]
            return None

        return wait_until(attempt, "the master of the last event serves")[0]

    def _produce(self) -> None:
        with self._producing:
            if not self._is_paused:
                number = next(self._numbers)
                self._at_master(lambda it: it.lpush("jobs", number))
                self.acknowledged.add(number)

    def _work(self) -> None:
        master = self.master
        if master is None:
            return
        with connect(master) as client:
            while master == self.master and not self._stopping.is_set():
                if popped := client.brpop("jobs", 1):
                    self.runs += 1
                    self._store_result(int(popped[1]), client)

    def _store_result(self, number: int, client: Redis) -> None:
        with suppress(RedisError):
            client.sadd("done", number)
            self.done.add(number)
        while number not in self.done and not self._stopping.wait(PAUSE_S):
            with suppress(RedisError):
                self._at_master(lambda it: it.sadd("done", number))
                self.done.add(number)

    @contextmanager
    def at_rest(self) -> Iterator[None]:
        """See a new job acknowledged, and then produce none, until all jobs have been done."""
        before = len(self.acknowledged)
        wait_until(lambda: len(self.acknowledged) > before, "the last event's master takes a job")
        with self._producing:
            self._is_paused = True
        wait_until(lambda: self.acknowledged <= self.done, "each acknowledged job is done")
        yield
        self._is_paused = False
