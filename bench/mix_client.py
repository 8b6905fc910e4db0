"""The load generator of the mixed loads, `native/mix.c`, and what it needs in the servers."""

from __future__ import annotations

import functools
from dataclasses import dataclass, replace

import orjson

from bench.clients import HOST, output
from bench.etcd import Etcd
from bench.kvrocks import Kvrocks
from bench.mixes import GETS, PORTABLE, SET, SETS, Mix, Setup
from bench.programs import compiled, has_header
from bench.systems import ONE_GROUP, Store
from eraft.tools.cluster_client import admin

USER = PASSWORD = "bench"
FILL_CLIENTS, FILL_BATCH_BYTES = 16, 32_768
TRANSACTION = (f"1 MULTI | {SET}", *98 * [f"then {SET}"], f"then {SET} | EXEC")


@dataclass(slots=True, frozen=True)
class Run:
    """One run of one system. An operation is a request, and latencies are those of pipelines."""

    ops_per_s: float
    cpu_us_per_op: float
    client_cpu_us_per_op: float
    p50_ms: float
    p99_ms: float
    p999_ms: float
    leader_cpu_us_per_op: float | None = None
    """Only for loads that have one leader."""
    main_thread_us_per_op: float | None = None
    """The part of that in the leader's main thread, which limits its rate."""
    max_ms: float = 0.0
    value_bytes: int = 0
    """The size of all values that were sent."""


@functools.cache
def speaks_tls() -> bool:
    return has_header("openssl/ssl.h")


def generator(tls: bool) -> str:
    """Return the path of the program, which is compiled if need be."""
    if tls:
        return compiled("mix", "-DTLS", "-lssl", "-lcrypto", variant="-tls")
    return compiled("mix")


def serves(store: Store, mix: Mix) -> bool:
    """Return whether a system takes part in a load. etcd has no pipelines."""
    if isinstance(store, Etcd | Kvrocks):
        return mix.name in PORTABLE and (mix.pipeline == 1 or isinstance(store, Kvrocks))
    return mix.beside_one_group or store.name != ONE_GROUP


def fill(store: Store, setup: Setup) -> None:
    """Write every key; LoadFailed if a request fails."""
    if not isinstance(store, Etcd | Kvrocks):
        each_key(store, Mix("", "", SETS, setup))
        return
    # Kvrocks syncs each SET of a pipeline by itself, but a transaction only once. So does etcd.
    size = len(TRANSACTION)
    whole = replace(setup, keys=-(-setup.keys // size) * size)
    _generate(store, Mix("", "", TRANSACTION, whole, FILL_CLIENTS, size), "--each-key")


def warm(store: Store, setup: Setup) -> None:
    """Read every key, so that the caches hold what fits; LoadFailed if one is missing."""
    if not isinstance(store, Etcd):  # it has no cache but the kernel's, and would take minutes
        each_key(store, Mix("", "", GETS, setup))


def each_key(store: Store, mix: Mix) -> None:
    """Send the request of a load once for each of its keys, as fast as possible."""
    pipeline = max(1, FILL_BATCH_BYTES // mix.setup.value_bytes)
    _generate(store, replace(mix, clients=FILL_CLIENTS, pipeline=pipeline, rate=0), "--each-key")


def run(store: Store, mix: Mix, seconds: float, warm_up_s: float) -> Run:
    """Load a system once; LoadFailed with the text of an error reply."""
    options = [f"--seconds={seconds}", f"--warm-up-s={warm_up_s}"]
    if mix.script:
        _tell_leaders(store, "SCRIPT", "LOAD", mix.script)
    if mix.pattern:
        _tell_leaders(store, "ACL", "SETUSER", USER, "on", f">{PASSWORD}", mix.pattern, "+@all")
        options.append(f"--login=AUTH {USER} {PASSWORD}")
    return _generate(store, mix, *options)


def run_jobs(store: Store, mix: Mix, seconds: float, warm_up_s: float) -> Run:
    """Load a system once with requests that together are a job; LoadFailed as from `run`."""
    return run_with_leader(store, mix, seconds, warm_up_s, "--job")


def run_with_leader(store: Store, mix: Mix, seconds: float, warm_up_s: float, *more: str) -> Run:
    """Load a system that has one leader, and measure that too; LoadFailed as from `run`."""
    options = f"--seconds={seconds}", f"--warm-up-s={warm_up_s}", f"--leader={store.target().pid}"
    return _generate(store, mix, *more, *options)


def send(store: Store, mix: Mix, count: int) -> None:
    """Send so many requests of a load, as fast as possible."""
    _generate(store, replace(mix, rate=0), f"--requests={count}")


def _tell_leaders(store: Store, *command: str) -> None:
    for port in {route.port for route in store.routes()}:
        with admin.Connection(f"{HOST}:{port}", login=store.login) as connection:
            connection.call(*command)


def _generate(store: Store, mix: Mix, *options: str) -> Run:
    setup = mix.setup
    command = [generator(setup.tls), *options, *["--tls"] * setup.tls, *["--shared"] * mix.shared]
    command += ["--etcd"] * isinstance(store, Etcd)
    command += [f"--route={it.first}-{it.last}:{it.port}" for it in store.routes()]
    command += [f"--pid={pid}" for pid in store.pids()]
    command += [f"--keys={setup.keys}", f"--value-bytes={setup.value_bytes}"]
    command += [f"--clients={mix.clients}", f"--pipeline={mix.pipeline}", f"--zipf={mix.zipf}"]
    command += [f"--rate={mix.rate / mix.pipeline}", f"--prefix={mix.prefix}"]
    return Run(**orjson.loads(output([*command, *mix.requests])))
