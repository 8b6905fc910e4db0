"""Random commands on the expiry times of fields. Each time has passed, or is far away."""

import random
from collections.abc import Sequence

from tests.shardkv.commands.frames import Frame
from tests.shardkv.random_commands import FAR_S, PAST_S
from tests.shardkv.random_types import element, hashes, several, spoiled

SERVER = "7.4"
NAMES = (
    b"HEXPIREAT HEXPIREAT HPEXPIREAT HPEXPIREAT HEXPIRE HPEXPIRE HPERSIST HTTL HPTTL HEXPIRETIME"
    b" HPEXPIRETIME HPEXPIRETIME HSCAN"
).split()
TIME = b"<time>"
"""Stands for an argument that `spoiled` must not make a small number."""


def command(rng: random.Random, keys: Sequence[bytes]) -> list[bytes]:
    if rng.random() < 0.45:
        return as_in_redis_7_0(rng, keys)
    name = rng.choice(NAMES)
    if name == b"HSCAN":
        return [name, rng.choice(keys), b"0", b"NOVALUES", b"COUNT", b"1000"]
    condition = rng.choice(([], [], [b"NX"], [b"XX"], [b"GT"], [b"LT"]))
    head = [TIME, *condition] if name.endswith((b"EXPIRE", b"AT")) else []
    args = spoiled(rng, [name, rng.choice(keys), *head, *fields(several(rng))], [*keys, TIME])
    return [time_for(rng, name) if it == TIME else it for it in args]


def as_in_redis_7_0(rng: random.Random, keys: Sequence[bytes]) -> list[bytes]:
    """Return a command on hashes whose reply has not changed since."""
    while (args := hashes.command(rng, keys))[0].upper() in (b"HSCAN", b"HINCRBYFLOAT"):
        pass
    return args if rng.random() < 0.8 else [b"HSET", rng.choice(keys), element(rng), b"1"]


def fields(words: list[bytes], width: int = 1) -> list[bytes]:
    return [b"FIELDS", b"%d" % (len(words) // width), *words]


def time_for(rng: random.Random, word: bytes) -> bytes:
    """Return the argument behind a command or an option, such as HEXPIRE or PXAT."""
    wrong = (b"-1", b"x", b"70368744177664", b"9223372036854775807")
    if not word.endswith(b"AT") or rng.random() < 0.05:
        return rng.choice((b"0", *wrong))
    time_s = PAST_S if rng.random() < 0.1 else FAR_S + rng.randrange(4)
    return b"%d%03d" % (time_s, rng.choice((0, 1, 999))) if b"P" in word[:2] else b"%d" % time_s


def normalize(args: list[bytes], reply: Frame) -> Frame:
    if args[0] in (b"HTTL", b"HPTTL"):
        return reply._replace(items=tuple(it.line if it.line < b"0" else b"" for it in reply.items))
    if args[0] == b"HSCAN":
        return reply.items[1].in_order()
    return hashes.normalize(args, reply)
