"""Random commands on sets."""

import random
from collections.abc import Sequence

from tests.shardkv.commands.frames import Frame
from tests.shardkv.random_types import (
    element,
    integer,
    scan_arguments,
    scanned,
    several,
    some_keys,
    spoiled,
)

NAMES = (
    b"SADD SADD SADD SADD SREM SPOP SMOVE SCARD SISMEMBER SMISMEMBER SMEMBERS SRANDMEMBER SSCAN"
    b" SINTER SUNION SDIFF SINTERSTORE SUNIONSTORE SDIFFSTORE SINTERCARD"
).split()


def command(rng: random.Random, keys: Sequence[bytes]) -> list[bytes]:
    name = rng.choice(NAMES)
    args = spoiled(rng, [name, *_arguments(rng, name, keys)], keys)
    # Redis tries to return that many members.
    return (
        command(rng, keys) if name == b"SRANDMEMBER" and b"-9223372036854775807" in args else args
    )


def _arguments(rng: random.Random, name: bytes, keys: Sequence[bytes]) -> list[bytes]:
    key = rng.choice(keys)
    match name:
        case b"SADD" | b"SREM" | b"SMISMEMBER":
            return [key, *several(rng, rng.choice((element, element, integer)))]
        case b"SPOP" | b"SRANDMEMBER":
            return [key, integer(rng)][: rng.randint(1, 2)]
        case b"SMOVE":
            return [key, rng.choice(keys), element(rng)]
        case b"SISMEMBER":
            return [key, element(rng)]
        case b"SSCAN":
            return [key, *scan_arguments(rng)]
        case b"SINTER" | b"SUNION" | b"SDIFF":
            return some_keys(rng, keys)
        case b"SINTERSTORE" | b"SUNIONSTORE" | b"SDIFFSTORE":
            return [key, *some_keys(rng, keys)]
        case b"SINTERCARD":
            names, limit = some_keys(rng, keys), [b"LIMIT", integer(rng)] * rng.randrange(2)
            return [b"%d" % len(names), *names, *limit]
    return [key]


def normalize(args: list[bytes], reply: Frame) -> Frame:
    match args[0]:
        case b"SMEMBERS" | b"SINTER" | b"SUNION" | b"SDIFF":
            return reply.in_order()
        case b"SPOP" | b"SRANDMEMBER":
            return reply.shape()
        case b"SSCAN":
            return scanned(args, reply, 1)
    return reply


def repair(args: list[bytes], ours: Frame, theirs: Frame) -> list[list[bytes]]:
    if args[0] != b"SPOP":
        return []
    popped, missing = ({it.text for it in reply.items or [reply]} for reply in (ours, theirs))
    if popped == missing:
        return []
    return [[b"SADD", args[1], *missing], [b"SREM", args[1], *popped]]
