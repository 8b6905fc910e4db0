"""Random commands on HyperLogLogs. GET shows that their bytes are those of Redis."""

import random
from collections.abc import Sequence

from tests.shardkv.commands.frames import Frame
from tests.shardkv.random_types import some_keys, spoiled

SERVER = "7.0"
NAMES = b"PFADD PFADD PFADD PFADD PFCOUNT PFCOUNT PFMERGE GET".split()
CACHED_COUNT = slice(8, 16)


def command(rng: random.Random, keys: Sequence[bytes]) -> list[bytes]:
    name = rng.choice(NAMES)
    if name == b"GET":
        return [name, rng.choice(keys)]
    if name != b"PFADD":
        return [name, *some_keys(rng, keys)]
    count, among = rng.choice((0, 1, 1, 1, 2, 5, 20, 20, 300)), rng.choice((20, 10**9))
    elements = [b"%d" % rng.randrange(among) * rng.randint(1, 3) for _ in range(count)]
    return spoiled(rng, [name, rng.choice(keys), *elements], keys)


def normalize(args: list[bytes], reply: Frame) -> Frame:
    text = bytearray(reply.text)
    if text.startswith(b"HYLL"):
        del text[CACHED_COUNT]
    return reply._replace(text=bytes(text))
