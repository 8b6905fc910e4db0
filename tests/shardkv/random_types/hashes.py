"""Random commands on hashes."""

import random
from collections.abc import Sequence

from tests.shardkv.commands.frames import Frame
from tests.shardkv.random_commands import FLOATS
from tests.shardkv.random_types import (
    ODD,
    element,
    integer,
    scan_arguments,
    scanned,
    several,
    spoiled,
)

NAMES = (
    b"HSET HSET HSET HMSET HSETNX HDEL HDEL HINCRBY HINCRBYFLOAT HGET HMGET HEXISTS HSTRLEN HLEN"
    b" HGETALL HKEYS HVALS HRANDFIELD HSCAN"
).split()


def command(rng: random.Random, keys: Sequence[bytes]) -> list[bytes]:
    name = rng.choice(NAMES)
    args = spoiled(rng, [name, rng.choice(keys), *_arguments(rng, name)], keys)
    # Redis tries to return that many fields.
    return command(rng, keys) if name == b"HRANDFIELD" and b"-9223372036854775807" in args else args


def _arguments(rng: random.Random, name: bytes) -> list[bytes]:
    match name:
        case b"HSET" | b"HMSET":
            return [text for field in several(rng) for text in (field, element(rng))]
        case b"HSETNX":
            return [element(rng), rng.choice((element(rng), *ODD))]
        case b"HDEL" | b"HMGET":
            return several(rng)
        case b"HINCRBY":
            return [element(rng), rng.choice(ODD) if rng.random() < 0.3 else integer(rng)]
        case b"HINCRBYFLOAT":
            return [element(rng), rng.choice(FLOATS)]
        case b"HGET" | b"HEXISTS" | b"HSTRLEN":
            return [element(rng)]
        case b"HRANDFIELD":
            return [integer(rng), b"WITHVALUES"][: rng.randrange(3)]
        case b"HSCAN":
            return scan_arguments(rng)
    return []


def normalize(args: list[bytes], reply: Frame) -> Frame:
    match args[0]:
        case b"HGETALL":
            return reply.in_order(2)
        case b"HKEYS" | b"HVALS":
            return reply.in_order()
        case b"HRANDFIELD":
            return reply.shape()
        case b"HSCAN":
            return scanned(args, reply, 2)
    return reply
