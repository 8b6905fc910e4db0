"""The mixed loads: their requests, their clients, and the cluster and keys that each needs."""

from __future__ import annotations

import argparse
from dataclasses import dataclass, replace

from eraft.tools.bench.jobs import JOBS, LIMITER

SET, GET = "SET KEY VALUE", "GET KEY"
ZIPF = 0.99
"""The skew of YCSB."""


@dataclass(slots=True, frozen=True)
class Setup:
    """A cluster and its keys. Loads with equal setups share them."""

    groups: int = 2
    keys: int = 1_000_000
    value_bytes: int = 100
    tls: bool = False

    def __str__(self) -> str:
        groups = "1 group" if self.groups == 1 else f"{self.groups} groups"
        return f"{self.keys:,} keys, {self.value_bytes:,} B, {groups}" + ", TLS" * self.tls


@dataclass(slots=True, frozen=True)
class Mix:
    """One load. The head of `native/mix.c` describes the requests."""

    name: str
    title: str
    requests: tuple[str, ...]
    setup: Setup = Setup()
    clients: int = 64
    pipeline: int = 1
    zipf: float = 0.0
    rate: int = 0
    """Requests per second, at planned moments; 0 for as many as the servers answer."""
    shared: bool = False
    """Whether the clients share one connection. Each still writes its request by itself."""
    sustained: bool = False
    """Whether a run has to last long enough for compactions."""
    prefix: str = "key:"
    script: str = ""
    """A script that the servers need in their caches."""
    pattern: str = ""
    """The key pattern of the clients' user; without one they are the default user."""
    beside_one_group: bool = False
    """Whether eraft with one group is measured too."""

    def with_at_most(self, keys: int) -> Mix:
        return replace(self, setup=replace(self.setup, keys=min(keys, self.setup.keys)))


def ratio(sets: int, gets: int) -> tuple[str, ...]:
    return f"{sets} {SET}", f"{gets} {GET}"


SETS, GETS = (f"1 {SET}",), (f"1 {GET}",)
ALTERNATING = f"1 {SET}", f"then {GET}"
ONE_GROUP = Setup(groups=1)
WITH_TLS = Setup(tls=True)
FEW_KEYS = 10_000

MIXES = (
    Mix("get-p16", "GET, pipelines of 16", GETS, pipeline=16),
    Mix("1:10", "SET:GET 1:10", ratio(1, 10)),
    Mix("1:10-tls", "SET:GET 1:10 with TLS", ratio(1, 10), WITH_TLS),
    Mix("1:1-zipf", "SET:GET 1:1, zipfian", ratio(1, 1), zipf=ZIPF),
    Mix("1:10-p16", "1:10, 16 clients, pipelines of 16", ratio(1, 10), clients=16, pipeline=16),
    Mix(
        "alternating",
        "SET and GET in turn, 16 clients, pipelines of 16",
        ALTERNATING,
        clients=16,
        pipeline=16,
    ),
    Mix(
        "long-pipeline",
        "SET and GET in turn, 1 client, pipelines of 10,000",
        ALTERNATING,
        clients=1,
        pipeline=10_000,
    ),
    # YCSB's proportions and skew. Its records have 1 KB, but these loads share the keys above.
    Mix("ycsb-a", "YCSB A: 50% writes", ratio(50, 50), zipf=ZIPF),
    Mix("ycsb-b", "YCSB B: 5% writes", ratio(5, 95), zipf=ZIPF),
    Mix("ycsb-c", "YCSB C: only reads", GETS, zipf=ZIPF),
    Mix("ycsb-f", "YCSB F: 50% read-modify-write", (*GETS, *GETS, f"same {SET}"), zipf=ZIPF),
    # `eraft up` makes a group for each node, so these have three.
    Mix("tls", "SET:GET 1:10 with TLS", ratio(1, 10), Setup(3, FEW_KEYS, tls=True)),
    Mix("no-tls", "the same without TLS", ratio(1, 10), Setup(3, FEW_KEYS)),
    Mix("tls-million", "SET:GET 1:10 with TLS", ratio(1, 10), Setup(3, tls=True)),
    Mix("no-tls-million", "the same without TLS", ratio(1, 10), Setup(3)),
    Mix(
        "limiter",
        "a rate limiter as a script",
        (f"1 {JOBS['limiter'].first}",),
        Setup(keys=FEW_KEYS),
        prefix="hits:",
        script=LIMITER,
    ),
    Mix("shared", "1:1, 64 tasks on one connection", ratio(1, 1), ONE_GROUP, shared=True),
    Mix("multi", "MULTI GET SET EXEC", (f"1 MULTI | {GET} | {SET} | EXEC",), ONE_GROUP),
    Mix(
        "pattern",
        "GET, pipelines of 16, a user with a pattern",
        GETS,
        ONE_GROUP,
        pipeline=16,
        pattern="~*ey:*",
    ),
    Mix("fixed-rate", "1:1 at a fixed 10,000 a second", ratio(1, 1), ONE_GROUP, rate=10_000),
    Mix("groups", "SET with 3 groups", SETS, Setup(3, FEW_KEYS), beside_one_group=True),
    Mix("set-16k", "sustained SET of 16 KB", SETS, Setup(1, 20_000, 16_384), sustained=True),
    Mix(
        "set-1k",
        "sustained SET of 1 KB, pipelines of 16",
        SETS,
        Setup(1, value_bytes=1024),
        pipeline=16,
        sustained=True,
    ),
)
PORTABLE = {mix.name for mix in MIXES if mix.setup in (Setup(), WITH_TLS, Setup(3, tls=True))}
"""The loads that share a million keys, with TLS or without. They need nothing but SET and GET."""
ALL = "mixed"
WORDS = (ALL, "ycsb", *(mix.name for mix in MIXES))
"""The words of --only that choose mixed loads."""


def named(words: list[str]) -> list[Mix]:
    """Return the loads that the words choose."""
    return [
        mix
        for mix in MIXES
        if ALL in words or mix.name in words or ("ycsb" in words and mix.name.startswith("ycsb"))
    ]


def chosen(text: str) -> list[Mix]:
    """Return the loads of an --only that has no other words."""
    words = text.lower().split(",")
    for word in words:
        if word not in WORDS:
            raise argparse.ArgumentTypeError(f"there is no {word!r}; there are {', '.join(WORDS)}")
    return named(words)
