"""One member of `bench.library`: a replicated counter on eraft or on PySyncObj, with its load.

    python -m bench.library_member SYSTEM NODE_ID DIRECTORY PEER PEER PEER

It answers each line of standard input with a line of JSON. `role` returns "leader", "follower" or
null. `run IN_FLIGHT SECONDS` adds 1 to the counter again and again, and returns the latency of each
acknowledged write and the duration of the run.
"""

from __future__ import annotations

import asyncio
import json
import logging
import sys
import threading
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Any

import uvloop

from eraft import objects
from eraft.errors import RequestError
from eraft.host import Host, ReplicaRows

GID = 1
PROPOSALS = "eraft, `propose`"
METHODS = "eraft, method"
STEADY: dict[str, Any] = {"balance_interval_s": 86400}
"""The leader has to stay where the load is."""
PYSYNCOBJ: dict[str, dict[str, Any]] = {
    "PySyncObj": {},
    "PySyncObj, tuned": {
        "autoTickPeriod": 0.001,
        "appendEntriesPeriod": 0.002,
    },
}
"""Its settings, by the name in the table. By default it waits for timers between the steps."""


def answer(value: object) -> None:
    print(json.dumps(value), flush=True)


class Counter:
    def __init__(self, gid: int, rows: ReplicaRows) -> None: ...

    def apply(self, rows: ReplicaRows, index: int, term: int, payload: bytes, replies: Any) -> None:
        value = int(rows.get(b"value") or 0) + int(payload)
        rows.put(b"value", b"%d" % value)
        if replies is not None:
            replies.append(value)


async def serve_proposals(node_id: int, directory: str, peers: dict[int, str]) -> None:
    async with Host.member(Counter, node_id, peers, directory, **STEADY) as host:
        await serve_eraft(host, partial(host.propose, GID, b"1", forward=True))


async def serve_methods(node_id: int, directory: str, peers: dict[int, str]) -> None:
    async with objects.Member(node_id, peers, directory, **STEADY) as member:
        counter = objects.Counter(member, "value")
        await serve_eraft(member._host, lambda: counter.add.aio(1))


async def serve_eraft(host: Host[Any], add_one: Callable[[], Awaitable[int]]) -> None:
    async def write(latencies_s: list[float], end_s: float) -> None:
        while (began_s := time.perf_counter()) < end_s:
            with suppress(RequestError):
                await add_one()
                latencies_s.append(time.perf_counter() - began_s)

    while words := (await asyncio.to_thread(sys.stdin.readline)).split():
        if words[0] == "role":
            leader = host.leader(GID)
            answer(leader and ("leader" if leader == host.address else "follower"))
            continue
        latencies_s: list[float] = []
        began_s = time.perf_counter()
        end_s = began_s + float(words[2])
        await asyncio.gather(*(write(latencies_s, end_s) for _ in range(int(words[1]))))
        answer([latencies_s, time.perf_counter() - began_s])


def serve_pysyncobj(system: str, node_id: int, directory: str, peers: dict[int, str]) -> None:
    from pysyncobj import SyncObj, SyncObjConf
    from pysyncobj.batteries import ReplCounter

    files = {"journalFile": f"{directory}.journal", "fullDumpFile": f"{directory}.dump"}
    own, counter = peers.pop(node_id), ReplCounter()
    conf = SyncObjConf(**files, **PYSYNCOBJ[system])
    member = SyncObj(own, [*peers.values()], conf, consumers=[counter])
    while words := sys.stdin.readline().split():
        if words[0] == "role":
            leader = member.getStatus()["leader"]
            answer(leader and ("leader" if leader.id == own else "follower"))
        else:
            answer(run_callbacks(counter.inc, int(words[1]), float(words[2])))
    member.destroy()


def run_callbacks(write: Callable[..., None], in_flight: int, run_s: float) -> list[Any]:
    """Begin each write in the callback of the one before, which needs no further threads."""
    latencies_s: list[float] = []
    ended, first_s = threading.Semaphore(0), time.perf_counter()

    def begin() -> None:
        began_s = time.perf_counter()
        if began_s < first_s + run_s:
            write(callback=partial(on_done, began_s))
        else:
            ended.release()

    def on_done(began_s: float, _: object, error: int) -> None:
        if not error:
            latencies_s.append(time.perf_counter() - began_s)
        begin()

    for _ in range(in_flight):
        begin()
    deadline_s = time.monotonic() + run_s + 10  # a write that a deposed leader had gets no callback
    for _ in range(in_flight):
        ended.acquire(timeout=max(0, deadline_s - time.monotonic()))
    return [latencies_s, time.perf_counter() - first_s]


def main(system: str, node_id: str, directory: str, *addresses: str) -> None:
    logging.getLogger("eraft").setLevel(logging.ERROR)  # not the loss of each peer at the end
    peers = dict(enumerate(addresses, 1))
    if system == METHODS:
        uvloop.run(serve_methods(int(node_id), directory, peers))
    elif system == PROPOSALS:
        uvloop.run(serve_proposals(int(node_id), directory, peers))
    else:
        serve_pysyncobj(system, int(node_id), directory, peers)


if __name__ == "__main__":
    main(*sys.argv[1:])
