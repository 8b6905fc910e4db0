"""Random calls of SORT and SORT_RO, with the commands that make their keys and read their results.

No number is out of range: after one, SORT fails in Redis until something else resets `errno`.
"""

import random
from collections.abc import Sequence

from tests.shardkv.commands.frames import Frame
from tests.shardkv.random_types import element, integer, several, spoiled

NUMBERS = b"1.0|01|1e0| 1|+1|0x1|-0||inf|-inf|.5|2\0x|1e300".split(b"|")
PATTERNS = ([b"BY", b"w_*"], [b"GET", b"#"], [b"BY", b"a\0*"])


def command(rng: random.Random, keys: Sequence[bytes]) -> list[bytes]:
    key = rng.choice(keys)
    elements = several(rng, rng.choice((*[_number] * 9, element)))
    match rng.randrange(12):
        case 0:
            return [rng.choice((b"RPUSH", b"SADD")), key, *elements]
        case 1:
            scored = (text for it in elements for text in (integer(rng), it[:100]))
            return [b"ZADD", key, *scored]
        case 2:
            return rng.choice(([b"DEL", key], [b"RPUSH", key, *elements]))
        case 3 | 4:
            return [b"LRANGE", key, b"0", b"-1"]
    name = rng.choice((b"SORT", b"SORT", b"SORT_RO"))
    options = [
        ([b"ASC"], 0.2),
        ([b"DESC"], 0.5),
        ([b"ALPHA"], 0.3),
        ([b"BY", b"nosort"], 0.2),
        ([b"LIMIT", rng.choice((b"0", b"1", integer(rng))), integer(rng)], 0.4),
        *(([b"STORE", rng.choice(keys)], 0.15 if name == b"SORT" else 0.02) for _ in range(2)),
        (rng.choice(PATTERNS), 0.05),
    ]
    rng.shuffle(options)
    given = [text for option, chance in options if rng.random() < chance for text in option]
    return spoiled(rng, [name, key, *given], keys)


def _number(rng: random.Random) -> bytes:
    return rng.choice(NUMBERS) if rng.random() < 0.3 else integer(rng)


def normalize(args: list[bytes], reply: Frame) -> Frame:
    """Only with STORE does Redis compare bytes in any locale, and give each set an order."""
    open_order = args[0].startswith(b"SORT") and {b"ALPHA", b"BY"} & set(map(bytes.upper, args))
    return reply.shape() if open_order else reply
