"""The random commands on streams, with the replies of Redis 7.4, and more that change a lag."""

import random
from collections.abc import Sequence

from tests.shardkv.commands.frames import Frame
from tests.shardkv.random_types import streams

SERVER = "7.4"
LAG = [
    *["XADD <key> 5-* f v"] * 6,
    *["XREADGROUP GROUP g c COUNT <count> STREAMS <key> >", "XINFO GROUPS <key>"] * 3,
    *("XADD <key> MAXLEN <count> 5-* f v", "XDEL <key> <id>", "XTRIM <key> MAXLEN <count>"),
    *("XGROUP CREATE <key> g 0 MKSTREAM", "XREAD STREAMS <key> +"),
]


def command(rng: random.Random, keys: Sequence[bytes]) -> list[bytes]:
    if rng.random() < 0.6:
        return streams.command(rng, keys)
    values = {
        b"<key>": keys[0],
        b"<count>": b"%d" % rng.randrange(6),
        b"<id>": b"5-%d" % rng.randrange(20),
    }
    return [values.get(word, word) for word in rng.choice(LAG).encode().split()]


def normalize(args: list[bytes], reply: Frame) -> Frame:
    return streams.masked(reply) if args[0] == b"XINFO" else streams.normalize(args, reply)
