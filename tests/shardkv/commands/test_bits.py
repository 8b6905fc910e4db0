"""Commands on bits, with random values and ranges, against a real redis-server."""

import random

import pytest

from eraft import limits
from eraft._impl import resp
from tests.shardkv.commands.comparison import compare
from tests.shardkv.commands.redis_server import Connection
from tests.shardkv.group import Group

KEYS = [b"{k}%d" % number for number in range(5)]
SIZES = [0, 1, 2, 7, 8, 9, 31, 300]


def value(rng: random.Random) -> bytes:
    """Runs of equal bits are longer than in random bytes."""
    found = b""
    for _ in range(rng.choice((1, 1, 2, 3))):
        found += rng.choice((b"\0", b"\xff", rng.randbytes(1))) * rng.choice(SIZES)
    return found


def position(rng: random.Random) -> bytes:
    """A position in a value, mostly near one of its ends."""
    size = rng.choice((2, 10, 100, 3000, 1 << 40))
    return b"%d" % rng.randint(-size, size)


def range_command(rng: random.Random) -> list[bytes]:
    args = [position(rng) for _ in range(rng.choice((0, 1, 2, 2, 2)))]
    if len(args) == 2 and rng.random() < 0.7:
        args.append(rng.choice((b"BIT", b"byte", b"BIT", b"BYTE", b"x")))
    name = rng.choice(([b"BITCOUNT"], [b"BITPOS", b"0"], [b"BITPOS", b"1"]))
    return [name[0], rng.choice(KEYS), *name[1:], *args]


def field_command(rng: random.Random) -> list[bytes]:
    args: list[bytes] = []
    for _ in range(rng.randint(0, 5)):
        width = rng.choice((1, 2, 3, 7, 8, 9, 16, 31, 32, 33, 63, 64))
        field = [b"%c%d" % (rng.choice(b"iu"), min(width, 63)), b"%d" % rng.randrange(200)]
        if width == 64:
            field[0] = b"i64"
        if rng.random() < 0.3:
            field[1] = b"#%d" % rng.randrange(9)
        limit = 1 << rng.choice((width, width - 1, 3, 63))
        amount = b"%d" % min(rng.randint(-limit, limit), 2**63 - 1)
        change = [rng.choice((b"SET", b"incrby")), *field, amount]
        overflow = [b"OVERFLOW", rng.choice((b"WRAP", b"SAT", b"FAIL"))]
        args += rng.choice(([b"GET", *field], change, [*overflow, *change]))
    return [rng.choice((b"BITFIELD", b"BITFIELD", b"BITFIELD_RO")), rng.choice(KEYS), *args]


def value_command(rng: random.Random) -> list[bytes]:
    operation = rng.choice((b"AND", b"or", b"XOR", b"NOT"))
    sources = rng.choices(KEYS, k=1 if operation == b"NOT" else rng.randint(1, 4))
    return [b"BITOP", operation, rng.choice(KEYS), *sources]


@pytest.mark.parametrize("seed", range(6))
def test_random_bits(redis: Connection, seed: int) -> None:
    rng = random.Random(seed)
    commands = []
    for _ in range(1500):
        key = rng.choice(KEYS)
        commands += [
            rng.choice(([b"SET", key, value(rng)], [b"DEL", key], [b"GET", key])),
            rng.choice((range_command, field_command, value_command))(rng),
            range_command(rng),
        ]
    compare(redis, commands)


@pytest.mark.parametrize("size", [16 * limits.KIB - 1, 16 * limits.KIB, 40 * limits.KIB])
def test_a_bit_is_found_in_a_long_value(group: Group, size: int) -> None:
    for bit, others in ((0, b"\xff"), (1, b"\0")):
        group.execute("SET", "k", others * size)
        assert group.execute("BITPOS", "k", bit) == (-1 if bit else size * 8)
        assert group.execute("BITPOS", "k", bit, 0, -1) == -1
        group.execute("SETBIT", "k", size * 8 - 3, bit)
        assert group.execute("BITPOS", "k", bit) == size * 8 - 3
        assert group.execute("BITPOS", "k", bit, 5, size * 8 - 3, "BIT") == size * 8 - 3
        assert group.execute("BITPOS", "k", bit, 5, size * 8 - 4, "BIT") == -1


def test_what_one_command_does_with_bits_is_bounded(
    group: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "BITOP_BYTES", 20)
    group.execute("SET", "k", "x" * 10)
    assert group.execute("BITOP", "OR", "k", "k", "k") == 10
    reply = group.execute("BITOP", "OR", "k", "k", "k", "k")
    assert isinstance(reply, resp.ReplyError)
    assert b"bytes together" in reply
    operations = ["GET", "u8", 0] * limits.BITFIELD_OPERATIONS
    assert len(group.execute("BITFIELD", "k", *operations)) == limits.BITFIELD_OPERATIONS
    for name in ("BITFIELD", "BITFIELD_RO"):
        reply = group.execute(name, "k", *operations, "GET", "u8", 0)
        assert isinstance(reply, resp.ReplyError)
        assert b"more operations than" in reply


def test_no_bit_is_set_beyond_the_largest_value(group: Group) -> None:
    offset = limits.VALUE_SIZE_BYTES * 8 - 8
    refused = b"REFUSED bit offset is not an integer or out of range"
    assert group.execute("BITFIELD", "k", "SET", "u9", offset, 1) == refused
    assert group.execute("EXISTS", "k") == 0
    assert group.execute("BITFIELD", "k", "GET", "u9", offset, "SET", "u8", offset, 1) == [0, 0]
    assert group.execute("STRLEN", "k") == limits.VALUE_SIZE_BYTES
