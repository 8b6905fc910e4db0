"""Benchmarks on collections of a million elements: CPU time, latency, disk space and memory."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from math import inf
from random import Random
from statistics import median

from bench import commands
from bench.clients import HOST, VALUE_BYTES
from bench.commands import PIPELINE, Request
from bench.garbage import POLL_S, Compacting
from bench.goals import Figure, Figures, Goal
from bench.memory import rss_bytes
from bench.pipelines import REPLY_S, send, windows
from bench.systems import System
from eraft.limits import MIB
from eraft.tools.cluster_client import admin

KEY = "large"
ELEMENTS = 1_000_000
ELEMENTS_PER_COMMAND = 500
OPERATIONS, POPS = 20_000, 100_000
"""Of a measured run, and between two of them."""
SAMPLES = 200
TRIMS = 9
GROWTH = 4
FREE_S = 300.0
"""How long a run waits for the disk space of a deleted collection."""

PUSH, POP = Request(f"LPUSH {KEY} VALUE", b":"), Request(f"RPOP {KEY}", b"$64")
CPU_GOAL, LATENCY_GOAL = Goal(2.5), Goal(1)

Words = tuple[str | bytes | int, ...]


def element(number: int) -> bytes:
    """Return an element, which compresses to half its size."""
    return Random(number).randbytes(VALUE_BYTES // 2).hex().encode()


def fill(system: System, name: str, numbers: range, words_of: Callable[[int], Words]) -> None:
    """Add an element for each number to the collection, by the command with this name."""
    size = ELEMENTS_PER_COMMAND
    parts = (numbers[start : start + size] for start in range(0, len(numbers), size))
    arguments = ([word for number in part for word in words_of(number)] for part in parts)
    send(system.target().port, ((admin.encode(name, KEY, *it), 1) for it in arguments), b":")
    system.settle()


def fill_list(system: System, numbers: range) -> None:
    fill(system, "RPUSH", numbers, lambda number: (element(number),))


def connect(system: System) -> admin.Connection:
    return admin.Connection(f"{HOST}:{system.target().port}", answer_s=REPLY_S)


def latency_ms(connection: admin.Connection, requests: Iterable[Words]) -> float:
    """Send one request after the other, and return the median of their latencies."""
    times_s = []
    for words in requests:
        before_s = time.perf_counter()
        connection.call(*words)
        times_s.append(time.perf_counter() - before_s)
    return median(times_s) * 1e3


def string_latencies(connection: admin.Connection) -> Figures:
    """Return the latencies of SET and GET, which no other write or read can go below."""
    return {
        Figure("SET, ms"): latency_ms(connection, SAMPLES * [("SET", "string", element(0))]),
        Figure("GET, ms"): latency_ms(connection, SAMPLES * [("GET", "string")]),
    }


def multiple_of_set(system: System, request: Request, count: int) -> float:
    """Return the CPU time of a write at 64xP16, as a multiple of a SET directly afterwards."""
    sent = list(windows(request.encoded(), count * [()], PIPELINE))
    cost = commands.cost_of(system, sent, request.reply, system.settle)
    return cost.cpu_us_per_op / commands.run(system, "SET").cpu_us_per_op


def measure_list(system: System, scale: float) -> Figures:
    """Use a long list as a queue, read at random indexes, and trim it by a twentieth at a time."""
    elements, operations, pops = (round(it * scale) for it in (ELEMENTS, OPERATIONS, POPS))
    fill_list(system, range(elements))

    def costs(when: str) -> Figures:
        return {
            Figure(f"{name}{when}, CPU x SET", CPU_GOAL): multiple_of_set(system, it, operations)
            for name, it in (("LPUSH", PUSH), ("RPOP", POP))
        }

    found = {Figure("elements"): float(elements), **costs("")}
    for request in (PUSH, POP):
        send(system.target().port, windows(request.encoded(), pops * [()]), request.reply)
    system.settle()
    found |= costs(f" after {pops:,} pops")
    reads = [("LINDEX", KEY, index) for index in Random(1).sample(range(elements), SAMPLES)]
    trims = TRIMS * [("LTRIM", KEY, elements // 20, -1)]
    with connect(system) as connection:
        found |= string_latencies(connection)
        found[Figure("LINDEX, ms", LATENCY_GOAL)] = latency_ms(connection, reads)
        found[Figure("LTRIM, ms", LATENCY_GOAL)] = latency_ms(connection, trims)
    return found


def measure_sorted_set(system: System, scale: float) -> Figures:
    """Ask for the ranks of random members of a large sorted set, and delete it."""
    elements = round(ELEMENTS * scale)
    fill(system, "ZADD", range(elements), lambda number: (number, element(number)))
    if isinstance(system, Compacting):
        system.compact()
    reads = [("ZRANK", KEY, element(it)) for it in Random(1).sample(range(elements), SAMPLES)]
    with connect(system) as connection:
        found = {Figure("elements"): float(elements)}
        found[Figure("ZRANK, ms", LATENCY_GOAL)] = latency_ms(connection, reads)
        found |= string_latencies(connection)
        found[Figure("DEL, ms (one sample)", LATENCY_GOAL)] = latency_ms(connection, [("DEL", KEY)])
    if isinstance(system, Compacting):
        found |= wait_for_space(system, FREE_S * scale)
    return found


def wait_for_space(system: Compacting, timeout_s: float) -> Figures:
    """Return how long it takes until four fifths of the stored bytes are free on every node."""
    began_s, full_mib = time.monotonic(), system.stored_mib()
    while (left_mib := system.stored_mib()) > full_mib / 5:
        if time.monotonic() > began_s + timeout_s:
            break
        time.sleep(POLL_S)
    freed_s = time.monotonic() - began_s if left_mib <= full_mib / 5 else inf
    return {
        Figure("disk of a node at the DEL, MiB"): full_mib,
        Figure("four fifths of it are free after, s", Goal(120)): freed_s,
        Figure("left then, MiB"): left_mib,
    }


def measure_memory(system: System, scale: float) -> Figures:
    """Return the memory of the largest process while a list grows. Caches fill at first."""
    found: Figures = {}
    filled = 0
    for elements in (round(ELEMENTS * scale * factor) for factor in range(1, GROWTH + 1)):
        fill_list(system, range(filled, elements))
        filled = elements
        found[Figure(f"MiB at {elements:,} elements")] = max(map(rss_bytes, system.pids())) / MIB
    *_, before_mib, last_mib = found.values()
    growth_bytes = (last_mib - before_mib) * MIB / (ELEMENTS * scale)
    found[Figure(f"bytes for each of the last elements, of {VALUE_BYTES}", Goal(8))] = growth_bytes
    return found
