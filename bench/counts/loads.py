"""The counted loads, and the clients that send them.

A step is a pipeline of commands, with commas between them. Of commands with `|` between them, one
is drawn. `#` stands for the number of the client, and `Clients` replaces words such as VALUE.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from dataclasses import dataclass
from random import Random
from typing import Any, NamedTuple

from bench.counts.client import Client
from bench.counts.lock_step import LockStep
from bench.counts.traffic.recorder import LIBRARIES
from bench.counts.traffic.replay import COPIES, Replay
from eraft.databases import CLUSTER, STANDALONE
from eraft.tools.bench.jobs import JOBS
from eraft.tools.cluster_client import admin

VALUE = "v" * 100
KEYS = 256
LIMITER = (
    "local hits = redis.call('INCR', KEYS[1]) "
    "if hits == 1 then redis.call('PEXPIRE', KEYS[1], 600000) end "
    "return hits"
)


class Setup(NamedTuple):
    """The kind of cluster that a load needs."""

    mode: str = STANDALONE
    tls: bool = False


@dataclass(slots=True, frozen=True)
class Load:
    """The steps that make one operation. All clients take each step together."""

    title: str
    clients: int
    steps: tuple[str, ...]
    step_us: int
    """The time of a step for each client, so that ticks have about their real share."""
    push: str = ""
    """Sent by as many other clients directly after the first step, which blocks until then."""
    before: tuple[str, ...] = ()
    scripts: tuple[str, ...] = ()
    setup: Setup = Setup()  # noqa: RUF009

    def clients_for(self, lock_step: LockStep, connect: Callable[[], Client]) -> Clients:
        return Clients(self, lock_step, connect)


class RecordedLoad(NamedTuple):
    """The traffic of a stock library. One operation is a job."""

    library: str
    title: str
    setup: Setup = Setup()

    def clients_for(self, lock_step: LockStep, connect: Callable[[], Client]) -> Replay:
        return Replay(self.library, lock_step, connect)


def _list(title: str, clients: int, *, tls: bool = False) -> Load:
    return Load(title, clients, ("BRPOP queue 0",), 40, "LPUSH queue VALUE", setup=Setup(tls=tls))


def _multi(title: str, mode: str) -> Load:
    return Load(title, 16, ("MULTI, GET k#, SET k# VALUE, EXEC",), 80, setup=Setup(mode))


LOADS: dict[str, Load | RecordedLoad] = {
    "list": _list("LPUSH, BRPOP; 32 + 32 clients", 32),
    "list-1": _list("LPUSH, BRPOP; 1 + 1 clients", 1),
    "stream": Load(
        "XADD, XREADGROUP, XACK; 32 + 32 clients",
        32,
        ("XREADGROUP GROUP g c# COUNT 1 BLOCK 0 STREAMS s >", "XACK s g ID"),
        step_us=30,
        push="XADD s * job VALUE",
        before=("XGROUP CREATE s g $ MKSTREAM",),
    ),
    "limiter": Load(
        "a rate limiter as a script; 64 clients",
        64,
        (f"EVALSHA {hashlib.sha1(LIMITER.encode()).hexdigest()} 1 hits#",),
        step_us=30,
        scripts=(LIMITER,),
    ),
    "set-1": Load("SET; 1 client", 1, ("SET k VALUE",), step_us=50),
    "get-1": Load("GET; 1 client", 1, ("GET k",), step_us=50, before=(f"SET k {VALUE}",)),
    "scripts": Load(
        "two scripts like BullMQ's; 32 clients",
        32,
        (JOBS["scripts"].first, JOBS["scripts"].then),
        step_us=150,
        scripts=JOBS["scripts"].scripts,
    ),
    "multi": _multi("MULTI, GET, SET, EXEC; 16 clients", STANDALONE),
    "multi-cluster": _multi("the same in cluster mode", CLUSTER),
    "watch": Load(
        "WATCH of a key that exists, and a transaction; 16 clients",
        16,
        ("WATCH k#", "MULTI, SET k# VALUE, EXEC"),
        step_us=150,
        before=tuple(f"SET k{number} {VALUE}" for number in range(16)),
    ),
    "window": Load(
        "a sliding-window limiter whose range is empty; 16 clients",
        16,
        ("MULTI, ZREMRANGEBYSCORE w# -inf 1, ZADD w# RANDOM m, ZCARD w#, EXPIRE w# 600, EXEC",),
        step_us=150,
    ),
    "mixed": Load(
        "GET or SET, half each, in cluster mode; 64 clients",
        64,
        ("GET KEY | SET KEY VALUE",),
        step_us=10,
        before=tuple(f"SET key:{number} {VALUE}" for number in range(KEYS)),
        setup=Setup(CLUSTER),
    ),
    "tls": _list("the list, with TLS to clients and between nodes", 32, tls=True),
    **{
        name: RecordedLoad(name, f"recorded: {library.title}; {COPIES} copies")
        for name, library in LIBRARIES.items()
    },
}


class Clients:
    """The connections of a load."""

    def __init__(self, load: Load, lock_step: LockStep, connect: Callable[[], Client]) -> None:
        self._load = load
        self._lock_step = lock_step
        self._workers = [connect() for _ in range(load.clients)]
        self._producers = [connect() for _ in range(load.clients if load.push else 0)]
        self._replies: list[Any] = []
        """Each worker's reply to the last command of the previous step."""
        self._chance = Random(0)
        self._words: dict[str, Callable[[int], str | bytes | int]] = {
            "VALUE": lambda _: VALUE,
            "KEY": lambda _: f"key:{self._chance.randrange(KEYS)}",
            "RANDOM": lambda _: self._chance.randrange(10**8, 10**9),
            "ID": lambda number: self._replies[number][0][1][0][0],
        }

    def prepare(self) -> None:
        """Replace the keys of earlier loads by those that this one needs."""
        client = self._workers[0]
        client.call("FLUSHALL")
        for script in self._load.scripts:
            client.call("SCRIPT", "LOAD", script)
        client.send(b"".join(admin.encode(*it.split()) for it in self._load.before))
        for _ in self._load.before:
            client.read()

    def run_until(self, end_ns: int) -> int:
        """Run whole operations, and return their number."""
        load, operations = self._load, 0
        while self._lock_step.now_ns < end_ns:
            for index, step in enumerate(load.steps):
                producers = [] if index else self._producers
                self._lock_step.now_ns += load.step_us * load.clients * 1000
                self._send(self._workers, step)
                self._send(producers, load.push)
                self._read(producers, load.push)
                self._replies = self._read(self._workers, step)
            operations += load.clients
        return operations

    def close(self) -> None:
        for client in (*self._workers, *self._producers):
            client.close()

    def _send(self, clients: list[Client], step: str) -> None:
        for number, client in enumerate(clients):
            client.send(b"".join(self._encode(command, number) for command in step.split(",")))

    def _encode(self, choices: str, number: int) -> bytes:
        words = self._chance.choice(choices.split("|")).replace("#", str(number)).split()
        return admin.encode(*(self._words[it](number) if it in self._words else it for it in words))

    @staticmethod
    def _read(clients: list[Client], step: str) -> list[Any]:
        replies = [[client.read() for _ in step.split(",")][-1] for client in clients]
        if None in replies:
            raise admin.Refused(f"{step}: the reply is null")
        return replies
