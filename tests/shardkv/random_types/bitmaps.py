"""Random commands on parts of strings, which are large enough to become paged."""

import random
from collections.abc import Sequence

from eraft import limits
from tests.shardkv.commands.frames import Frame
from tests.shardkv.random_types import element, some_keys

SERVER = "7.0"
NAMES = (
    b"SETBIT SETBIT SETBIT GETBIT SETRANGE SETRANGE GETRANGE APPEND BITFIELD BITFIELD BITFIELD_RO"
    b" BITCOUNT BITPOS BITOP GET MGET STRLEN GETEX GETSET GETDEL"
).split()


def command(rng: random.Random, keys: Sequence[bytes]) -> list[bytes]:
    name = rng.choice(NAMES)
    if name == b"BITOP":
        operation = rng.choice((b"AND", b"OR", b"XOR", b"NOT"))
        return [name, operation, rng.choice(keys), *some_keys(rng, keys)]
    if name == b"MGET":
        return [name, *some_keys(rng, keys)]
    return [name, rng.choice(keys), *_arguments(rng, name)]


def _offset(rng: random.Random, scale: int = 1) -> int:
    """Return mostly an offset near the edge of a piece, or near the size that makes pages."""
    piece, plain = limits.STRING_PIECE_BYTES, limits.PLAIN_STRING_BYTES
    near = rng.choice((0, piece, 2 * piece, plain, plain, rng.randrange(3 * plain)))
    return max(near * scale + rng.randint(-3 * scale, 3 * scale), 0)


def _range(rng: random.Random, scale: int = 1) -> list[bytes]:
    return [b"%d" % (_offset(rng, scale) * rng.choice((1, 1, -1))) for _ in range(2)]


def _field(rng: random.Random, word: bytes) -> list[bytes]:
    encoding, number = rng.choice((b"u1", b"u8", b"i13", b"i64")), b"%d" % rng.randint(-9, 300)
    return [word, encoding, b"%d" % _offset(rng, 8), *[number] * (word != b"GET")]


def _arguments(rng: random.Random, name: bytes) -> list[bytes]:
    bit, bit_range = rng.choice((b"0", b"1", b"1")), [*_range(rng, 8), b"BIT"]
    value = rng.choice((element(rng), element(rng), bytes(_offset(rng)), b"\xff" * _offset(rng)))
    match name:
        case b"SETBIT":
            return [b"%d" % _offset(rng, 8), bit]
        case b"GETBIT":
            return [b"%d" % _offset(rng, 8)]
        case b"SETRANGE":
            return [b"%d" % _offset(rng), value]
        case b"GETRANGE":
            return _range(rng)
        case b"APPEND" | b"GETSET":
            return [value]
        case b"BITFIELD" | b"BITFIELD_RO":
            words = (b"GET", b"SET", b"INCRBY") if name == b"BITFIELD" else (b"GET",)
            return [
                it for word in rng.choices(words, k=rng.randrange(5)) for it in _field(rng, word)
            ]
        case b"BITCOUNT":
            return rng.choice(([], _range(rng), bit_range))
        case b"BITPOS":
            return [bit, *rng.choice(([], _range(rng)[:1], _range(rng), bit_range))]
        case b"GETEX":
            return rng.choice(([b"PERSIST"], [b"EXAT", b"4000000000"]))
    return []


def normalize(args: list[bytes], reply: Frame) -> Frame:
    return reply
