"""Benchmarks of queues: the latency of a blocked pop, and the throughput of job queues."""

from __future__ import annotations

import tempfile
import time
from pathlib import Path
from statistics import median

from bench.clients import HOST, VALUE_BYTES, LoadFailed, output
from bench.goals import Figure, Figures, Goal
from bench.pipelines import connected, receive
from bench.systems import Store, System
from eraft.cli import admin
from eraft.errors import ConfigError
from tests.clients.application import Application, JobsFailed
from tests.clients.library import Missing, build_node

SAMPLES = 1000
IDLE_S = 0.01
"""Before each push, so that the pop is blocked, and likewise before each SET."""
JOBS = 20_000
WARM_UP_JOBS = 20

VALUE = "v" * VALUE_BYTES
SET, PUSH = admin.encode("SET", "string", VALUE), admin.encode("LPUSH", "queue", VALUE)
POP = admin.encode("BRPOP", "queue", 0)


def measure_blocked_pop(system: System, scale: float) -> Figures:
    """Return the time from a push to the reply of a blocked pop, and the latency of a SET."""
    pops_s, sets_s = [], []
    with connected(system.target().port, 2) as (producer, consumer):
        for _ in range(round(SAMPLES * scale)):
            consumer.sendall(POP)
            time.sleep(IDLE_S)
            before_s = time.perf_counter()
            producer.sendall(PUSH)
            receive(consumer, 1, VALUE.encode())
            pops_s.append(time.perf_counter() - before_s)
            receive(producer, 1, b":1")
            time.sleep(IDLE_S)
            before_s = time.perf_counter()
            producer.sendall(SET)
            receive(producer, 1, b"+OK")
            sets_s.append(time.perf_counter() - before_s)
    return {
        Figure("SET, ms"): median(sets_s) * 1e3,
        Figure("LPUSH to the reply of BRPOP, ms"): median(pops_s) * 1e3,
        Figure("  x SET", Goal(1.5)): median(pops_s) / median(sets_s),
    }


def measure_bullmq(system: System, scale: float) -> Figures:
    """Return how many empty jobs one process of Node adds and completes in a second."""
    try:
        program = build_node("bullmq")
    except Missing as why:
        raise ConfigError(f"BullMQ cannot be installed: {why}") from why
    printed = output(
        [*program, "speed", str(round(JOBS * scale)), f"{HOST}:{system.target().port}"]
    )
    return {Figure("jobs per second", Goal(0.4, at_least=True), relative=True): float(printed)}


def measure_application(name: str, jobs: int, store: Store, scale: float) -> Figures:
    """Return the jobs per second of a producer that reads all results, and one stock worker."""
    jobs = round(jobs * scale)
    with tempfile.TemporaryDirectory() as directory:
        try:
            with Application(name, Path(directory), [f"{HOST}:{store.routes()[0].port}"]) as app:
                app.run(WARM_UP_JOBS)
                before_s = time.perf_counter()
                app.run(jobs)
                took_s = time.perf_counter() - before_s
        except Missing as why:
            raise ConfigError(f"{name} cannot be installed: {why}") from why
        except JobsFailed as error:
            raise LoadFailed(str(error)) from error
    return {Figure("jobs per second", Goal(0.7, at_least=True), relative=True): jobs / took_s}
