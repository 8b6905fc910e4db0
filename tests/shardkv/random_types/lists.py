"""Random commands on lists."""

import random
from collections.abc import Sequence

from tests.shardkv.random_types import element, integer, several, some_keys, spoiled

NAMES = (
    b"LPUSH LPUSH RPUSH RPUSH LPUSHX RPUSHX LINSERT LSET LPOP RPOP LMPOP LMOVE RPOPLPUSH LREM LTRIM"
    b" LLEN LINDEX LRANGE LRANGE LPOS LPOS"
).split()
ENDS = (b"LEFT", b"RIGHT")


def command(rng: random.Random, keys: Sequence[bytes]) -> list[bytes]:
    name = rng.choice(NAMES)
    return spoiled(rng, [name, *_arguments(rng, name, keys)], keys)


def _arguments(rng: random.Random, name: bytes, keys: Sequence[bytes]) -> list[bytes]:
    key = rng.choice(keys)
    match name:
        case b"LPUSH" | b"RPUSH" | b"LPUSHX" | b"RPUSHX":
            return [key, *several(rng)]
        case b"LINSERT":
            return [key, rng.choice((b"BEFORE", b"AFTER")), element(rng), element(rng)]
        case b"LSET" | b"LREM":
            return [key, integer(rng), element(rng)]
        case b"LPOP" | b"RPOP":
            return [key, integer(rng)][: rng.randint(1, 2)]
        case b"LMPOP":
            names, count = some_keys(rng, keys), [b"COUNT", integer(rng)] * rng.randrange(2)
            return [b"%d" % len(names), *names, rng.choice(ENDS), *count]
        case b"LMOVE":
            return [key, rng.choice(keys), *rng.choices(ENDS, k=2)]
        case b"RPOPLPUSH":
            return [key, rng.choice(keys)]
        case b"LTRIM" | b"LRANGE" if rng.random() < 0.6:
            return [key, b"%d" % rng.choice((0, 0, 1, 9)), b"%d" % rng.choice((-1, -1, -2, -9))]
        case b"LTRIM" | b"LRANGE":
            return [key, integer(rng), integer(rng)]
        case b"LINDEX":
            return [key, integer(rng)]
        case b"LPOS":
            words = rng.choices((b"RANK", b"COUNT", b"MAXLEN"), k=rng.randrange(4))
            return [key, element(rng), *(text for word in words for text in (word, integer(rng)))]
    return [key]
