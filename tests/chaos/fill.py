"""Fill a cluster with much data, fast."""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Iterator

from bench import filling
from eraft import databases
from eraft.tools.bench.load_generator import StandaloneTopology, Topology
from tests.chaos.clients import group_of

VALUE_BYTES = 1024


def keys_of(gid: int | None) -> Iterator[bytes]:
    """Yield keys without end, of one group or (None) of all."""
    for number in itertools.count():
        key = f"key:{number}"
        if gid is None or group_of(key) == gid:
            yield key.encode()


def fill(
    addresses: Iterable[str], count: int, gid: int | None = None, mode: str = "cluster"
) -> None:
    """Write `count` keys in pipelines, each with a different value of VALUE_BYTES."""
    kind = StandaloneTopology if mode == databases.STANDALONE else Topology
    filling.fill(addresses, itertools.islice(keys_of(gid), count), VALUE_BYTES, kind=kind)
