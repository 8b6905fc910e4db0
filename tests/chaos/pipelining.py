"""Clients that send the random pipelines of `tests/sim/random_pipelines.py` to real processes.

They repeat no request: the next pipeline is a new one.
"""

from __future__ import annotations

import time
from contextlib import suppress
from itertools import count, starmap
from math import inf
from typing import TYPE_CHECKING, Final

from eraft._impl import hashing
from eraft.metaserver.parts import Move
from eraft.tools.cluster_client import admin
from tests.chaos.clients import BACK_OFF_S, INTERVAL_S, Client, group_of
from tests.chaos.cluster import PORTS
from tests.cluster.nodes import Wire
from tests.linear.checker import Operation
from tests.sim.pipeline_recorder import PipelineRecorder
from tests.sim.random_pipelines import LIBRARY, RandomPipelines, Request

if TYPE_CHECKING:
    from tests.chaos.load import Load

PIPELINED: Final = "pipelined"
PIPELINED_OPERATIONS: Final = 100
ALL_KEYS: Final = ""
"""The key under which a client records its flushes."""
TTLS_MS: Final = (5, 5, 50)
EXPIRY_READS: Final = 20
"""So many reads at most follow a key with a time to live until it expires."""
PIPELINES_PER_KEY: Final = 20
"""The number of pipelines on a key that was chosen for its moving bucket."""


class PipeliningClient(Client):
    """A client that pipelines every kind of request behind every other, except FLUSHALL."""

    flush = ""
    """The operation that a FLUSHALL is, "" if the client sends none."""

    def __init__(self, load: Load, number: int) -> None:
        super().__init__(load, number)
        self._pipelines = RandomPipelines(self._chance, number, TTLS_MS, self.flush)
        self._recorders: dict[int, PipelineRecorder] = {}
        """By number of the connection."""

    # The recorders' view of the histories

    def now(self) -> float:
        return time.monotonic()

    def touched(self, key: bytes) -> list[list[Operation]]:
        return [self.history[key.decode()]]

    def expiry_window(self, called: float, lifetime_ms: int) -> tuple[float, float]:
        """Let a key expire at any time: after a restart of all nodes the group's clock may jump."""
        return called, inf

    # Requests

    def _work(self) -> None:
        self._load_library()
        while not self.stopping.wait(INTERVAL_S):
            self._send_next()

    def _load_library(self) -> None:
        """Load the library. If an early fault prevents that, this client calls no functions."""
        with suppress(OSError), Wire(self._load.addresses[0]) as wire:
            if wire.ask("FUNCTION", "LOAD", "REPLACE", LIBRARY % 1).startswith(b"$"):
                self._pipelines.call_functions()

    def _send_next(self) -> None:
        keys, rng = self._load.pipelined, self._chance
        key, other_key = keys.draw(rng, 4).encode(), keys.draw(rng, 0).encode()
        requests = self._pipelines.pipeline(key, other_key)
        where = self._send_to_leader(key, requests)
        write = requests[-1].operation
        if requests[-1].ttl_ms and write.known:
            self._follow_expiry(where, requests[-1].key, write.value)
        elif rng.random() < 0.2:
            self._send(rng.choice(self._load.addresses), self._pipelines.for_follower(key))

    def _follow_expiry(self, where: str, key: bytes, value: bytes) -> None:
        """Read a key until its value is gone, and then at once at another node."""
        follower = self._chance.choice([it for it in self._load.addresses if it != where])
        reads = self._pipelines.for_follower(key)
        for _ in range(EXPIRY_READS):
            read = self._pipelines.after_expiry(key)
            self._send(where, [read])
            if read.operation.result != value:
                break
        self._send(follower, reads)

    def _send_to_leader(self, key: bytes, requests: list[Request]) -> str:
        """Send a pipeline to the node that probably serves the key. Return its address."""
        gid = group_of(key.decode())
        where = self._leaders.pop(gid, "") or self._chance.choice(self._load.addresses)
        redirection = self._send(where, requests)
        if any(it.key == key and it.operation.known for it in requests):
            self._leaders[gid] = where
        elif redirection:
            self._leaders[gid] = redirection
        else:
            self.stopping.wait(BACK_OFF_S)
        return where

    def _send(self, where: str, requests: list[Request]) -> str:
        """Send a pipeline, and wait for its replies. Return the address in a MOVED, if any."""
        try:
            wire, connection = self._connect(where)
        except OSError:
            return ""
        recorder = self._recorders.setdefault(connection, PipelineRecorder(self, connection))
        recorder.redirection = b""
        try:
            wire.send(recorder.send(requests))
            while recorder.pending:
                data = wire.socket.recv(65536)
                recorder.receive(data)
                if not data or recorder.broken:
                    raise ConnectionResetError("closed before the end of the replies")
        except OSError:
            self._connections.pop(where)[0].close()
            del self._recorders[connection]
        for request in requests:
            if request.operation is not None and request.operation.known:
                self.answered[group_of(request.key.decode())] += 1
                self.counts["pipelined" if request.key else "flushes"] += 1
        return recorder.redirection.decode()


class FlushingClient(PipeliningClient):
    """A client that also sends FLUSHALL. No other kind of client can run beside it."""

    flush = "FLUSHSOME"


class MoveChasingClient(PipeliningClient):
    """A client that prefers keys whose buckets are moving, so that writes are routed again."""

    def __init__(self, load: Load, number: int) -> None:
        super().__init__(load, number)
        self._keys = (f"{PIPELINED}:moving.{number}.{index}".encode() for index in count())

    def _send_next(self) -> None:
        buckets = self._moving_buckets()
        if not buckets:
            for _ in range(PIPELINES_PER_KEY):
                super()._send_next()
            return
        key = next(key for key in self._keys if hashing.bucket_of(key) in buckets)
        for _ in range(PIPELINES_PER_KEY):
            self._send_to_leader(key, self._pipelines.behind_write(key))

    def _moving_buckets(self) -> range:
        """Return the buckets of the oldest open move that a node knows, none if it is silent."""
        host = self._chance.choice(self._load.addresses).rpartition(":")[0]
        try:
            moves = admin.ask(f"{host}:{PORTS[2]}", "STATUS", "TABLE", answer_s=0.3)["moves"]
        except (admin.Unreachable, admin.Refused):
            moves = []
        return next((range(it.start, it.end + 1) for it in starmap(Move, moves)), range(0))
