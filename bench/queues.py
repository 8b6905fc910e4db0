"""Benchmarks of queues: the latency of a blocked pop, and the throughput of job queues."""

from __future__ import annotations

import re
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from math import ceil
from pathlib import Path
from statistics import median

from bench import mix_client
from bench.clients import HOST, KEYS, VALUE_BYTES, LoadFailed, output
from bench.goals import Figure, Figures, Goal
from bench.mixes import Mix, Setup, ratio
from bench.pipelines import connected, receive
from bench.systems import SETTLE_S, START_S, Eraft, Store, System, wait_until
from eraft.errors import ConfigError
from eraft.tools.bench import jobs
from eraft.tools.bench.jobs import Job
from eraft.tools.bench.measuring import cpu_s
from eraft.tools.cluster_client import admin
from tests.clients.application import Application, JobsFailed
from tests.clients.library import Missing, build_node

SAMPLES = 1000
IDLE_S = 0.01
"""Before each push, so that the pop is blocked, and likewise before each SET."""
BULLMQ_JOBS = 20_000
WARM_UP_JOBS = 20
RUN_S, MIN_RUN_S, WARM_UP_S = 1.5, 0.1, 0.3

SETUP = Setup(groups=1, keys=KEYS)
GET = Job("GET KEY", prefix="key:")
WRITE = Job("SET KEY VALUE", prefix="key:")
VALKEY = "valkey"
"""The name of the system whose clients wait until two of its three servers have synced a write."""
KVROCKS = "kvrocks"
WAITAOF = "WAITAOF 1 1 0"

RATE = Figure("jobs per second")
LEADER_US, SERVERS_US = Figure("leader us"), Figure("all servers us")
MAIN_US = Figure("its main thread")
CLIENT_BUSY = Figure("client, % of a core")
MEDIAN_MS = Figure("p50 ms")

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


def requests(job: Job, system: str) -> tuple[str, ...]:
    """Return a job as `native/mix.c` takes it, for the system of that name."""
    behind = f" | {WAITAOF}" if system == VALKEY and job is not GET else ""
    steps = ("1", job.first), ("then", job.then), ("1", job.push)
    return tuple(f"{when} {command}{behind}" for when, command in steps if command)


def measure_jobs(job: Job, clients: int, store: Store, scale: float) -> Figures:
    """Return the rate and the costs of jobs from the load generator."""
    if job is GET:
        mix_client.fill(store, SETUP)
    with admin.Connection(f"{HOST}:{store.target().port}") as connection:
        jobs.prepare(job, connection)
    store.settle()
    steps, setup = requests(job, store.name), replace(SETUP, keys=job.keys or KEYS)
    mix = Mix("", "", steps, setup, clients, prefix=job.prefix)
    return _figures(mix_client.run_jobs(store, mix, *_durations_s(scale)))


def measure_mixed(store: Store, scale: float) -> Figures:
    """Return the rate and the costs of commands of which half are SETs, and half GETs."""
    mix_client.fill(store, SETUP)
    store.settle()
    mix = Mix("", "", ratio(1, 1), SETUP)
    return _figures(mix_client.run_with_leader(store, mix, *_durations_s(scale)))


def _durations_s(scale: float) -> tuple[float, float]:
    return max(MIN_RUN_S, RUN_S * scale), WARM_UP_S * scale


def _figures(run: mix_client.Run) -> Figures:
    assert run.leader_cpu_us_per_op is not None
    assert run.main_thread_us_per_op is not None
    return {
        RATE: run.ops_per_s,
        MEDIAN_MS: run.p50_ms,
        LEADER_US: run.leader_cpu_us_per_op,
        MAIN_US: run.main_thread_us_per_op,
        SERVERS_US: run.cpu_us_per_op,
        CLIENT_BUSY: run.client_cpu_us_per_op * run.ops_per_s / 1e4,
    }


def measure_leased_get(store: Store, scale: float) -> Figures:
    """Return the rate and the costs of one client's GET, for which eraft has `lease-reads`."""
    if not isinstance(store, Eraft):
        return measure_jobs(GET, 1, store, scale)
    _set_leases(store, "yes")
    try:
        return measure_jobs(GET, 1, store, scale)
    finally:
        _set_leases(store, "no")


def _set_leases(store: Eraft, value: str) -> None:
    with admin.Connection(f"{HOST}:{store.target().port}") as leader:
        leader.call("CONFIG", "SET", "lease-reads", value)

        def is_in_effect() -> bool:
            return (b"groups_leased:0" in leader.call("INFO", "eraft")) == (value == "no")

        wait_until(is_in_effect, SETTLE_S, lambda: f"lease-reads {value}")


def measure_bullmq(store: Store, scale: float) -> Figures:
    """Return the rate and the costs of empty jobs that one process of Node adds and completes."""
    try:
        program = build_node("bullmq")
    except Missing as why:
        raise ConfigError(f"BullMQ cannot be installed: {why}") from why
    count, where = round(BULLMQ_JOBS * scale), f"{HOST}:{store.routes()[0].port}"
    with _costs(store, count) as figures:
        figures[RATE] = float(output([*program, "speed", str(count), where]))
    return figures


def measure_application(name: str, workers: int, count: int, store: Store, scale: float) -> Figures:
    """Return the rate and the costs of so many jobs, for stock workers on one queue.

    Each worker comes with a producer, which enqueues its share of the jobs and reads their results.
    """
    share = ceil(count * scale / workers)
    jobs_run = share * workers
    try:
        with _applications(name, workers, store) as apps, _costs(store, jobs_run) as figures:
            before_s = time.perf_counter()
            _run_jobs(apps, share)
            figures[RATE] = jobs_run / (time.perf_counter() - before_s)
    except Missing as why:
        raise ConfigError(f"{name} cannot be installed: {why}") from why
    except JobsFailed as error:
        raise LoadFailed(str(error)) from error
    return figures


@contextmanager
def _applications(name: str, count: int, store: Store) -> Iterator[list[Application]]:
    """Start so many copies of an application, and yield them when they are warm and idle."""
    where = f"{HOST}:{store.routes()[0].port}"
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        apps = [
            stack.enter_context(Application(name, Path(directory), [where])) for _ in range(count)
        ]
        _run_jobs(apps, WARM_UP_JOBS)
        # Some workers can do all jobs of the warm-up while the others still start.
        wait_until(lambda: _count_blocked(where) >= count, START_S, lambda: f"{name}'s workers")
        yield apps


def _count_blocked(where: str) -> int:
    with admin.Connection(where) as connection:
        found = re.search(rb"\bblocked_clients:(\d+)", connection.call("INFO", "clients"))
    assert found is not None
    return int(found[1])


def _run_jobs(apps: list[Application], share: int) -> None:
    with ThreadPoolExecutor(len(apps)) as pool:
        for running in [pool.submit(app.run, share) for app in apps]:
            running.result()


@contextmanager
def _costs(store: Store, count: int) -> Iterator[Figures]:
    """Yield figures, and add the CPU time that the servers use in the block for so many jobs."""
    pids = {LEADER_US: [store.target().pid], SERVERS_US: store.pids()}
    before_s = {figure: cpu_s(it) for figure, it in pids.items()}
    figures: Figures = {}
    yield figures
    for figure, it in pids.items():
        figures[figure] = (cpu_s(it) - before_s[figure]) / count * 1e6
