"""The operations of `eraft bench`: commands, mixes and YCSB workloads, and their keys."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from random import Random
from typing import Final

from eraft._impl import hashing
from eraft.tools.bench.jobs import JOBS
from eraft.tools.bench.load_generator import Command
from eraft.tools.cluster_client import admin

YCSB_ZIPF: Final = 0.99
YCSB_VALUE_BYTES: Final = 1000
"""A record of YCSB has 10 fields of 100 bytes."""
MAX_ZIPF: Final = 0.999
_PRIME: Final = 2_654_435_761
"""Larger than any number of keys, so a multiplication by it permutes them."""
_VALUE_OFFSETS: Final = 1 << 20
"""A value is a slice of one block of random bytes, and begins at one of so many offsets."""
_RATIO: Final = re.compile(r"([0-9]{1,9}):([0-9]{1,9})")


@dataclass(slots=True, frozen=True)
class Operation:
    """A command on a key, perhaps mixed with GETs."""

    command: bytes
    value: bool = False
    """Whether a value follows the key."""
    reads: bool = True
    """Whether the keys have to be present."""
    key: bytes = b"key:%d"
    get_share: float = 0.0
    """The probability that a GET is sent instead of the command."""
    after_get: bool = False
    """Whether the command waits for a GET of its key. The two count as one operation."""
    ycsb: bool = False
    """Whether the defaults of the value size and of the keys' distribution are those of YCSB."""


OPERATIONS: Final = {
    "set": Operation(b"SET", value=True, reads=False),
    "get": Operation(b"GET"),
    "incr": Operation(b"INCR", reads=False, key=b"counter:%d"),
    "exists": Operation(b"EXISTS"),
    "strlen": Operation(b"STRLEN"),
    "ttl": Operation(b"TTL"),
    "getset": Operation(b"GETSET", value=True),
    "del": Operation(b"DEL", reads=False),
    "ycsb-a": Operation(b"SET", value=True, get_share=0.5, ycsb=True),
    "ycsb-b": Operation(b"SET", value=True, get_share=0.95, ycsb=True),
    "ycsb-c": Operation(b"GET", ycsb=True),
    "ycsb-f": Operation(b"SET", value=True, get_share=0.5, after_get=True, ycsb=True),
}
NAMES: Final = (*OPERATIONS, *JOBS)


def named(name: str) -> Operation:
    """Return the operation of a name, or of a ratio of SETs to GETs such as `1:10`."""
    if name in OPERATIONS:
        return OPERATIONS[name]
    ratio = _RATIO.fullmatch(name)
    if ratio and (total := int(ratio[1]) + int(ratio[2])):
        return Operation(b"SET", value=True, get_share=int(ratio[2]) / total)
    raise ValueError(
        f"there is no operation {name!r}; there are {', '.join(NAMES)},"
        " and ratios of SETs to GETs such as 1:10, with up to 9 digits each and not both 0"
    )


@dataclass(slots=True, frozen=True)
class Encoder:
    """The commands of an operation. They are encoded as needed, so keys take no memory."""

    operation: Operation
    value_bytes: int
    chance: Random

    def commands(self, order: Iterable[int]) -> Iterator[Command]:
        """Yield a command for each key number."""
        operation = self.operation
        size = self.value_bytes
        get = admin.encode(b"GET", more=1) + b"$%d\r\n%b\r\n"
        own = admin.encode(operation.command, more=1 + operation.value) + b"$%d\r\n%b\r\n"
        own_with_value = own + b"$%d\r\n%%b\r\n" % size
        # If all keys had one value, the store would compress them to nothing.
        noise = self.chance.randbytes(_VALUE_OFFSETS + size)
        bucket_of = hashing.bucket_of
        random = self.chance.random
        for number in order:
            key = operation.key % number
            bucket = bucket_of(key)
            if operation.get_share and random() < operation.get_share:
                yield bucket, get % (len(key), key), b""
                continue
            if operation.value:
                offset = number * _PRIME % _VALUE_OFFSETS
                data = own_with_value % (len(key), key, noise[offset : offset + size])
            else:
                data = own % (len(key), key)
            if operation.after_get:
                yield bucket, get % (len(key), key), data
            else:
                yield bucket, data, b""


def key_numbers(keys: int, zipf: float, chance: Random) -> Iterator[int]:
    """Yield numbers below `keys` for ever. The k-th most popular has the weight k ** -zipf."""
    random = chance.random
    while not zipf:
        yield int(random() * keys)
    # Rejection-inversion (Hörmann and Derflinger, 1996) is exact, and needs no table.
    power = 1 - zipf
    low, high = 1.5**power - power, (keys + 0.5) ** power
    while True:
        area = low + random() * (high - low)
        rank = int(area ** (1 / power) + 0.5)
        if area >= (rank + 0.5) ** power - power * rank**-zipf:
            yield rank * _PRIME % keys  # popular keys are not neighbours
