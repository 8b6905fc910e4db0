"""Random commands and options that came after Redis 7.0, among others that show their effects."""

import random
from collections.abc import Sequence

from tests.shardkv.commands.frames import Frame
from tests.shardkv.random_types import element, expiring_hashes, several, some_keys, spoiled
from tests.shardkv.random_types.expiring_hashes import TIME, fields, time_for

SERVER = "8.8"
ON_STRINGS = b"MSETEX MSETEX DELEX BITOP GET".split()
ON_HASHES = b"HSETEX HSETEX HSETEX HGETEX HGETEX HGETDEL HPEXPIRETIME HGETALL".split()
ON_STREAMS = (
    b"XADD XADD XADD XADD XGROUP XREADGROUP XREADGROUP XACKDEL XDELEX XTRIM XREAD XRANGE XPENDING"
).split()
ON_SORTED_SETS = b"ZADD ZRANK ZREVRANK".split()
COMMAND_GROUPS = (ON_STRINGS, ON_HASHES, ON_STREAMS, ON_SORTED_SETS)
SPOILED = frozenset(b"MSETEX HSETEX HGETEX HGETDEL XACKDEL XDELEX ZRANK ZREVRANK".split())


def command(rng: random.Random, keys: Sequence[bytes]) -> list[bytes]:
    group = rng.choices(range(len(COMMAND_GROUPS)), (2, 4, 6, 1))[0]
    name = rng.choice(COMMAND_GROUPS[group])
    own = [keys[group % len(keys)]] * 20 + list(keys)  # so that a key mostly keeps its type
    word = rng.choice((b"EXAT", b"EXAT", b"PXAT", b"PXAT", b"EX", b"PX"))
    args = [name, *_arguments(rng, name, own, [word, TIME])]
    if name in SPOILED:
        args = spoiled(rng, args, [*keys, TIME, *args[1:2]])
    return [time_for(rng, word) if it == TIME else it for it in args]


def _ids(rng: random.Random) -> list[bytes]:
    ids = [b"5-%d" % rng.randrange(rng.choice((8, 40))) for _ in range(rng.choice((1, 2, 6)))]
    return [b"IDS", b"%d" % len(ids), *ids]


def _arguments(
    rng: random.Random, name: bytes, keys: list[bytes], time: list[bytes]
) -> list[bytes]:
    def one_of(*choices: list[bytes]) -> list[bytes]:
        return rng.choice(([], *choices))

    key, group = rng.choice(keys), rng.choice((b"g", b"g", b"h"))
    policy = one_of([b"KEEPREF"], [b"DELREF"], [b"ACKED"])
    trim = rng.choice(([b"MAXLEN", b"%d" % rng.randrange(20)], [b"MINID", _ids(rng)[-1]]))
    match name:
        case b"MSETEX":
            pairs = [it for key in some_keys(rng, keys) for it in (key, element(rng))]
            options = one_of([b"NX"], [b"XX"]) + one_of(time, [b"KEEPTTL"])
            return [b"%d" % (len(pairs) // 2), *pairs, *options]
        case b"DELEX":
            return [key, *one_of([b"IFEQ", element(rng)], [b"IFNE", element(rng)], [b"IFEQ"])]
        case b"BITOP":
            return [rng.choice((b"DIFF", b"DIFF1", b"andor", b"ONE")), key, *some_keys(rng, keys)]
        case b"HSETEX":
            words = [it for field in several(rng) for it in (field, element(rng))]
            options = one_of([], [b"FNX"], [b"FXX"]) + one_of(time, time, [b"KEEPTTL"])
            return [key, *options, *fields(words, 2)]
        case b"HGETEX":
            return [key, *one_of(time, time, [b"PERSIST"]), *fields(several(rng))]
        case b"HGETDEL" | b"HPEXPIRETIME":
            return [key, *fields(several(rng))]
        case b"XADD":
            return [key, *policy, *one_of([], [], trim), b"5-*", b"f", element(rng)]
        case b"XGROUP":
            return [b"CREATE", key, group, b"0", b"MKSTREAM"]
        case b"XREADGROUP":
            claim = one_of([], [b"CLAIM", b"0"], [b"CLAIM", b"3600000"])
            count = [] if b"0" in claim else [b"COUNT", b"2"]  # those of one instant have no order
            return [
                b"GROUP",
                group,
                rng.choice((b"c", b"d")),
                *count,
                *claim,
                b"STREAMS",
                key,
                b">",
            ]
        case b"XACKDEL":
            return [key, group, *policy, *_ids(rng)]
        case b"XDELEX":
            return [key, *policy, *_ids(rng)]
        case b"XTRIM":
            return [key, *trim, *policy]
        case b"XREAD":
            return [b"STREAMS", key, b"+"]
        case b"XRANGE":
            return [key, b"-", b"+"]
        case b"XPENDING":
            return [key, group]
        case b"ZADD":
            return [key, b"%d" % rng.randrange(9), element(rng)]
        case b"ZRANK" | b"ZREVRANK":
            return [key, element(rng), b"WITHSCORE"]
    return [key]


def normalize(args: list[bytes], reply: Frame) -> Frame:
    if args[0] == b"XREADGROUP" and b"CLAIM" in args and reply.items:
        entries = (reply if reply.mark == b"%" else reply.items[0]).items[1].items
        return reply._replace(items=tuple(sorted(it.items[:2] + it.items[3:] for it in entries)))
    return expiring_hashes.normalize(args, reply)
