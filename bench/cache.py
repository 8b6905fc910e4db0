"""`python -m bench.cache`: the misses of a cache database, of Redis's `allkeys-lru`, and of LRU.

All get the same zipfian reads at the same time, and a write for each miss. The first half only
fills them. Redis has as much memory for its data as eraft's cache has bytes, and the exact LRU has
as many keys as eraft.
"""

from __future__ import annotations

import argparse
import tempfile
from collections import Counter, OrderedDict
from itertools import accumulate
from pathlib import Path
from random import Random

import redis

from bench.programs import BUILD
from bench.standalone import Standalone
from bench.systems import DefaultRedis, stop
from eraft import limits
from eraft.cli.arguments import positive

SIZE_BYTES = limits.MIN_DATABASE_BYTES
VALUE = bytes(1000)
KEYS = 10 * SIZE_BYTES // len(VALUE)
WINDOW = 100
SKEWS = (0.8, 0.99, 1.2)


def read(client: redis.Redis, keys: list[int]) -> int:
    """Read keys, and write those that are missing; return their number."""
    missing = {key: VALUE for key, it in zip(keys, client.mget(keys), strict=True) if it is None}
    if missing:
        client.mset(missing)
    return len(missing)


def misses_of_lru(windows: list[list[int]], capacity: int) -> int:
    """Return the misses of an exact LRU in the second half of the windows."""
    cache, misses = OrderedDict[int, None](), 0
    for number, keys in enumerate(windows):
        misses += len({*keys} - cache.keys()) * (number >= len(windows) // 2)
        for key in keys:
            cache[key] = cache.pop(key, None)
        while len(cache) > capacity:
            cache.popitem(last=False)
    return misses


def compare(clients: dict[str, redis.Redis], skew: float, reads: int) -> dict[str, float]:
    """Return the share of the reads that each system misses."""
    random, weights = Random(1), [*accumulate((1 + it) ** -skew for it in range(KEYS))]
    windows = [
        random.choices(range(KEYS), cum_weights=weights, k=WINDOW) for _ in range(reads // WINDOW)
    ]
    misses = Counter[str]()
    for client in clients.values():
        client.flushdb()
    for number, keys in enumerate(windows):
        for name, client in clients.items():
            misses[name] += read(client, keys) * (number >= len(windows) // 2)
    misses["exact LRU"] = misses_of_lru(windows, clients["eraft"].dbsize())
    return {name: it / (reads / 2) for name, it in misses.items()}


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.cache", description=__doc__)
    parser.add_argument("--reads", type=positive, default=1_000_000, help="default %(default)s")
    reads, systems = parser.parse_args().reads, {"eraft": Standalone(), "Redis": DefaultRedis()}
    BUILD.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="bench-cache-", dir=BUILD) as directory:
        try:
            for system in systems.values():
                system.start(Path(directory))
            clients = {name: redis.Redis(port=it.target().port) for name, it in systems.items()}
            clients["eraft"].config_set("database-sizes", f"0={SIZE_BYTES}:allkeys")
            memory_bytes = clients["Redis"].info("memory")["used_memory"] + SIZE_BYTES
            clients["Redis"].config_set(
                "maxmemory", memory_bytes, "maxmemory-policy", "allkeys-lru"
            )
            for skew in SKEWS:
                found = compare(clients, skew, reads)
                shares = ", ".join(f"{name} {it:.1%}" for name, it in found.items())
                keys = ", ".join(f"{name} {it.dbsize():,}" for name, it in clients.items())
                ratio = found["eraft"] / found["Redis"]
                print(f"skew {skew}: misses: {shares}; eraft / Redis {ratio:.2f}; keys: {keys}")
        finally:
            for system in systems.values():
                stop(system)


if __name__ == "__main__":
    main()
