"""A Redis with an application at work, and the command that follows it."""

import random
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from redis import Redis

from eraft.tools.cluster_client import admin
from tests.cli.local import ERAFT, wait_until
from tests.shardkv.commands.redis_server import program_of, redis_server

SERVERS = {it: program for it in ("7.0", "7.4", "8.8", "valkey") if (program := program_of(it))}
DATABASES = (0, 3)
FLAGS = ("--repl-diskless-sync-delay", "0", "--repl-backlog-size", "64mb")
_SCRIPT = "redis.call('incr', 'scripted'); return redis.call('rpoplpush', 'jobs', 'active')"


def client_of(where: str, database: int = 0) -> Redis:
    client = Redis.from_url(f"redis://{where}/{database}", protocol=2, socket_timeout=60)
    client.response_callbacks.clear()
    return client


@contextmanager
def source(directory: Path, *flags: str, version: str = "7.0") -> Iterator[str]:
    """Yield the address of a standalone server."""
    directory.mkdir(exist_ok=True)
    with redis_server(
        directory, cluster=False, program=SERVERS[version], flags=FLAGS + flags
    ) as it:
        it.close()  # a cut-over would wait for it
        yield f"127.0.0.1:{it.port}"


def call(where: str, *words: object, database: int = 0) -> Any:
    with client_of(where, database) as client:
        return client.execute_command(*words)


@contextmanager
def connected(where: str, *commands: str) -> Iterator[None]:
    """Keep a client connected that has sent these commands. The last one may block."""
    with admin.Connection(where) as client:
        number = client.call("CLIENT", "ID")
        client.pipeline(b"".join(admin.encode(*it.split()) for it in commands), 0)
        name = commands[-1].split()[0].lower().encode()
        wait_until(lambda: b"cmd=" + name in call(where, "CLIENT", "LIST", "ID", number), "it ran")
        yield


def outlive_backlog(where: str) -> None:
    """Let a server without replicas free its backlog, as it does after an hour."""
    call(where, "CONFIG", "SET", "repl-backlog-ttl", 1)
    wait_until(lambda: b"repl_backlog_active:0" in call(where, "INFO"), "the backlog is freed")


def work(client: Redis, rng: random.Random, *, fields_expire: bool = False) -> None:
    """Send writes of which none can be repeated or left out unnoticed."""
    n, pipeline = rng.randrange(50), client.pipeline(transaction=rng.random() < 0.3)
    for line in (
        f"INCR count:{n}",
        f"LPUSH jobs {rng.random()} {rng.random()}",
        f"SET lock:{n} v PX 100000",
        f"SET brief:{n} v PX 1",
        f"SET prolonged:{n} v PX 50",
        f"APPEND prolonged:{n} w",
        f"PEXPIRE prolonged:{n} 1000000",
        f"SADD set {n} {n + 1} {n + 2}",
        "SPOP set 2",
        f"ZINCRBY scores 0.1 {n}",
        f"HINCRBYFLOAT hash {n} 0.1",
        f"PFADD sketch {rng.random()}",
        "XGROUP CREATE stream g 0 MKSTREAM",
        f"XADD stream MAXLEN ~ 150 LIMIT 200 * n {n}",
        f"XREADGROUP GROUP g c{n % 3} COUNT 1 STREAMS stream >",
        f"PUBLISH channel {n}",
        f"COPY count:{n} copy:{n} REPLACE",
        *([f"HPEXPIRE hash {1 if n % 2 else 10**6} FIELDS 1 {n}"] if fields_expire else ()),
    ):
        pipeline.execute_command(*line.split())
    pipeline.eval(_SCRIPT, 0).execute(raise_on_error=False)


@contextmanager
def application(where: str, *, fields_expire: bool = False) -> Iterator[None]:
    """Write all the time within the block."""
    stopped = threading.Event()

    def run() -> None:
        rng = random.Random(1)
        with client_of(where, DATABASES[0]) as first, client_of(where, DATABASES[1]) as second:
            while not stopped.wait(0.01):
                work(rng.choice((first, second)), rng, fields_expire=fields_expire)

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        stopped.set()
        thread.join()


def contents(where: str, database: int, pattern: str = "*") -> dict[bytes, Any]:
    """Return each key with its expiry time and its value."""
    with client_of(where, database) as client:
        ask = client.execute_command
        return {key: (ask("PEXPIRETIME", key), _value(ask, key)) for key in ask("KEYS", pattern)}


def _value(ask: Any, key: bytes) -> Any:
    match ask("TYPE", key):
        case b"string":
            return ask("PFCOUNT", key) if key == b"sketch" else ask("GET", key)
        case b"list":
            return ask("LRANGE", key, 0, -1)
        case b"set":
            return sorted(ask("SMEMBERS", key))
        case b"hash":
            return sorted(zip(*[iter(ask("HGETALL", key))] * 2, strict=True))
        case b"zset":
            words = ask("ZRANGE", key, 0, -1, "WITHSCORES")
            return words[::2], [*map(float, words[1::2])]
    groups = ask("XINFO", "GROUPS", key)
    full = ask("XINFO", "STREAM", key, "FULL", "COUNT", 0)
    pending = [[row[:4] for row in it[it.index(b"pending") + 1]] for it in full[-1]]
    return ask("XRANGE", key, "-", "+"), [it[:2] + it[4:10] for it in groups], pending


def assert_equal(one: str, other: str) -> None:
    for database in DATABASES:
        assert contents(one, database) == contents(other, database) != {}


class Following:
    """`eraft import --follow` as a process."""

    def __init__(self, directory: Path, where: str, *flags: object) -> None:
        self.log = directory / f"follow-{time.monotonic_ns()}.log"
        command = [*ERAFT, "import", f"redis://{where}", "--follow", *map(str, flags)]
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log)

    def __enter__(self) -> "Following":
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()

    def wait_for(self, text: str) -> None:
        def has_said() -> bool:
            has_ended, said = self.process.poll() is not None, self.log.read_text()
            assert text in said or not has_ended, said
            return text in said

        wait_until(has_said, f"it says {text}")
