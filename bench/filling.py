"""Fast bulk loading of benchmark data into a cluster."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Iterable
from random import Random

from eraft._impl import hashing
from eraft.tools.bench.load_generator import LoadGenerator, Topology, Workload
from eraft.tools.cluster_client import admin

BATCH_KEYS, CLIENTS, PIPELINE = 65536, 16, 64


def fill(
    addresses: Iterable[str],
    keys: Iterable[bytes],
    value_bytes: int,
    *options: bytes,
    kind: type[Topology] = Topology,
) -> None:
    """SET every key to a different value. `options` are further arguments of SET."""
    topology = kind(addresses)
    topology.learn()
    rng = Random(1)
    left = iter(keys)
    while batch := list(itertools.islice(left, BATCH_KEYS)):
        commands = [admin.encode(b"SET", it, rng.randbytes(value_bytes), *options) for it in batch]
        workload = Workload("set", commands, b"", hashing.buckets_of(batch))
        count = len(batch)
        generator = LoadGenerator(topology, workload, range(count), CLIENTS, PIPELINE, count, None)
        outcome = asyncio.run(generator.run())
        assert not outcome.errors, outcome.errors
