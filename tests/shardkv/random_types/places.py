"""Random commands on places: near each other, at the poles, and at the 180th meridian."""

import random
from collections.abc import Sequence

from tests.shardkv.commands.frames import Frame
from tests.shardkv.random_types import ODD, spoiled

SERVER = "7.0"
NAMES = [
    *[b"GEOADD"] * 6,
    *[b"GEOSEARCH", b"GEORADIUS", b"GEORADIUSBYMEMBER"] * 2,
    *b"GEOPOS GEOHASH GEODIST GEOSEARCHSTORE GEORADIUS_RO GEORADIUSBYMEMBER_RO ZRANGE".split(),
]
CENTERS = ((13.4, 38.1), (13.4, 38.1), (180, 0), (-180, 85.05), (0, -85.05), (0, 0), (-70, -67))
UNITS = (b"m", b"km", b"km", b"MI", b"ft")


def command(rng: random.Random, keys: Sequence[bytes]) -> list[bytes]:
    name = rng.choice(NAMES)
    args = spoiled(rng, [name, rng.choice(keys), *_arguments(rng, name, keys)], keys)
    # Redis takes the wrong key for these in a cluster, and looks for no infinite area.
    is_odd = b"inf" in args or (b"STORE" in args and args[-1] in ODD)
    return command(rng, keys) if is_odd else args


def _member(rng: random.Random) -> bytes:
    return b"m%d" % rng.randrange(rng.choice((5, 60)))


def _point(rng: random.Random) -> list[bytes]:
    spread = rng.choice((0.0001, 0.01, 1, 1, 20))
    longitude, latitude = (it + rng.uniform(-spread, spread) for it in rng.choice(CENTERS))
    if rng.random() < 0.97:
        longitude, latitude = (longitude + 180) % 360 - 180, max(min(latitude, 85.05), -85.05)
    return [b"%r" % longitude, b"%r" % latitude]


def _size(rng: random.Random) -> bytes:
    return b"%r" % (rng.choice((0, 1, 10, 300, 300, 5000, 30000)) * rng.random())


def _some(rng: random.Random, *options: list[bytes]) -> list[bytes]:
    return [
        it for option in rng.sample(options, len(options)) if rng.random() < 0.3 for it in option
    ]


def _arguments(rng: random.Random, name: bytes, keys: Sequence[bytes]) -> list[bytes]:
    count = [b"COUNT", b"%d" % rng.randint(1, 9), *[b"ANY"] * rng.randrange(2)]
    order = _some(rng, [b"ASC"], [b"DESC"], count)
    details, unit = _some(rng, [b"WITHDIST"], [b"WITHHASH"], [b"WITHCOORD"]), rng.choice(UNITS)
    origin = rng.choice(([b"FROMMEMBER", _member(rng)], [b"FROMLONLAT", *_point(rng)]))
    shape = rng.choice(([b"BYRADIUS", _size(rng), unit], [b"BYBOX", _size(rng), _size(rng), unit]))
    match name:
        case b"GEOADD":
            places = (
                it for _ in range(rng.choice((1, 3, 20))) for it in (*_point(rng), _member(rng))
            )
            return [*_some(rng, [b"CH"], [rng.choice((b"NX", b"XX"))]), *places]
        case b"GEOPOS" | b"GEOHASH":
            return [_member(rng) for _ in range(rng.randrange(4))]
        case b"GEODIST":
            return [_member(rng), _member(rng), *_some(rng, [unit])]
        case b"GEOSEARCH":
            return [*origin, *shape, *order, *details]
        case b"GEOSEARCHSTORE":
            return [rng.choice(keys), *shape, *origin, *order]
        case b"ZRANGE":
            return [b"0", b"-1", b"WITHSCORES"]
    center = [_member(rng)] if b"BYMEMBER" in name else _point(rng)
    rest = [b"STORE", rng.choice(keys)] if rng.random() < 0.15 else details
    return [*center, _size(rng), unit, *order, *rest]


def normalize(args: list[bytes], reply: Frame) -> Frame:
    """Coordinates have other digits, but for the smallest the same value."""
    if reply.mark in b"$," and b"." in (text := reply.text or reply.line):
        return Frame(reply.mark, b"%.12f" % float(text))
    return reply._replace(items=tuple(normalize(args, it) for it in reply.items))
