"""Stock clients that produce and consume jobs while the nodes of a cluster are replaced."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import count, product
from threading import Event
from typing import Any

from redis import Redis, exceptions
from redis.backoff import NoBackoff
from redis.cluster import RedisCluster
from redis.retry import Retry

from eraft import databases
from tests.cli.local import WAIT_S, Local, wait_until

QUEUES = 6
"""So many that each of three groups has one."""
BACKLOG = 20
PRODUCE = """
redis.call('RPUSH', KEYS[1], ARGV[2])
redis.call('HSET', KEYS[2], ARGV[1], ARGV[2])
redis.call('ZADD', KEYS[3], ARGV[1], ARGV[1])
redis.call('SADD', KEYS[4], ARGV[1])
redis.call('XADD', KEYS[5], 'MAXLEN', 10, '*', 'job', ARGV[2])
redis.call('DEL', KEYS[6], KEYS[7])
redis.call('COPY', KEYS[1], KEYS[6])
return redis.call('HLEN', KEYS[2])
"""
"""Writes each type, and leaves the pages of the last copy as garbage."""
KEYS = ("list", "hash", "zset", "set", "stream", "copy", "none")
AWAY = (
    exceptions.ConnectionError,
    exceptions.TimeoutError,
    exceptions.ClusterError,
    exceptions.RedisClusterException,
    exceptions.TryAgainError,
)


def job(number: int) -> bytes:
    """Return a job; some need a row of their own."""
    return b"%d" % number + b"." * (300 if number % 10 else 5000)


class Workers:
    """Rounds in which each queue gets a job and loses its oldest one. Each reply is checked."""

    def __init__(self, local: Local, mode: str) -> None:
        self.rounds = 0
        self._addresses = [node["client"].rpartition(":") for node in local.file()["nodes"]]
        self._mode = mode
        self._clients: dict[int, Redis | RedisCluster] = {}
        self._stopping = Event()

    @contextmanager
    def running(self) -> Iterator[None]:
        with ThreadPoolExecutor(1) as pool:
            self._work = pool.submit(self._run)
            try:
                yield
            finally:
                self._stopping.set()
        self._work.result()

    def wait_for_rounds(self, rounds: int = 5) -> None:
        goal = self.rounds + rounds
        wait_until(lambda: self.rounds >= goal or self._work.done(), "the workers go on")
        assert not self._work.done(), repr(self._work.exception())

    def _run(self) -> None:
        try:
            for number in count():
                if self._stopping.is_set():
                    return
                for queue in range(QUEUES):
                    self._round(queue, number)
                self.rounds += 1
        finally:
            for client in self._clients.values():
                client.close()

    def _round(self, queue: int, number: int) -> None:
        keys = [f"{{queue {queue}}}{name}" for name in KEYS]
        produce = ("EVAL", PRODUCE, len(keys), *keys, number, job(number))
        assert self._once(queue, keys[0], f"produce {number}", *produce) == number + 1
        if number >= BACKLOG:
            taken = self._once(queue, keys[0], f"consume {number}", "LPOP", keys[0])
            assert taken == job(number - BACKLOG)

    def _once(self, queue: int, key: str, token: str, *command: object) -> Any:
        """Return the reply to a command, which is sent with its token until a node answers."""

        def attempt() -> list[Any]:
            try:
                return [self._client(queue).execute_command("ERAFT.ONCE", key, token, *command)]
            except AWAY:
                return []
            except exceptions.ResponseError as error:
                if not str(error).startswith("TIMEOUT"):
                    raise
                return []

        return wait_until(attempt, f"queue {queue} answers")[0]

    def _client(self, queue: int) -> Redis | RedisCluster:
        """Return the client of a queue. In standalone mode each node is the front of some."""
        if queue not in self._clients:
            host, _, port = self._addresses[queue % len(self._addresses)]
            options: dict[str, Any] = {"host": host, "port": int(port), "socket_timeout": WAIT_S}
            is_standalone = self._mode == databases.STANDALONE
            self._clients[queue] = (
                Redis(db=queue, **options) if is_standalone else RedisCluster(**options)
            )
        return self._clients[queue]


class BlockedWorkers(Workers):
    """Rounds in which each database gets a job, for which a worker waits at every node."""

    def __init__(self, local: Local) -> None:
        super().__init__(local, databases.STANDALONE)
        self._taken: list[tuple[int, int]] = []
        self._fronts: set[int] = set()
        """The ports at which jobs were taken."""
        self._ending = Event()

    @contextmanager
    def running(self) -> Iterator[None]:
        """Check in the end that each job was taken once."""
        places = list(product(self._addresses, range(QUEUES)))
        with ThreadPoolExecutor(len(places)) as pool:
            takers = [
                pool.submit(self._take, host, int(port), db) for (host, _, port), db in places
            ]
            try:
                with super().running():
                    yield
                wait_until(self._is_drained, "the queues are empty")
            finally:
                self._ending.set()
        for taker in takers:
            taker.result()
        print(f"{len(self._taken)} jobs taken by {len(takers)} blocked workers")
        assert sorted(self._taken) == list(product(range(QUEUES), range(self.rounds)))
        assert len(self._fronts) == len(self._addresses)

    def _round(self, queue: int, number: int) -> None:
        self._once(queue, "jobs", f"push {number}", "LPUSH", "jobs", number)

    def _is_drained(self) -> bool:
        host, _, port = self._addresses[0]
        for queue in range(QUEUES):
            with Redis(host, int(port), queue, socket_timeout=WAIT_S) as client:
                if client.exists("jobs"):
                    return False
        return True

    def _take(self, host: str, port: int, queue: int) -> None:
        once = Retry(NoBackoff(), 0)
        with Redis(host, port, queue, socket_timeout=WAIT_S, retry=once) as client:
            while not self._ending.is_set():
                try:
                    if popped := client.brpop("jobs", 2):
                        self._taken.append((queue, int(popped[1])))
                        self._fronts.add(port)
                except (*AWAY, exceptions.ResponseError) as error:
                    if not isinstance(error, AWAY) and not str(error).startswith("TIMEOUT"):
                        raise
                    self._ending.wait(0.1)
