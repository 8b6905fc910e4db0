"""LCS finds the same subsequence as Redis, and refuses to compare values that take too long."""

import random

import pytest

from eraft import limits
from tests.shardkv.commands.comparison import compare
from tests.shardkv.commands.redis_server import Connection
from tests.shardkv.group import Group

pytestmark = pytest.mark.slow


OPTIONS = (
    *([], [b"LEN"], [b"IDX", b"WITHMATCHLEN"]),
    *([b"IDX", b"MINMATCHLEN", b"2"], [b"IDX", b"MINMATCHLEN", b"-2"]),
)


@pytest.mark.parametrize("letters", [b"ab", b"acgt", bytes(range(256))])
def test_random_values(redis: Connection, letters: bytes) -> None:
    """They have many subsequences of the same length, of which Redis prefers one."""
    rng = random.Random(1)
    commands = []
    for _ in range(150):
        for key in (b"{k}a", b"{k}b"):
            value = bytes(rng.choices(letters, k=rng.choice((0, 1, 5, 40, 300))))
            commands.append([b"SET", key, value])
        commands += [[b"LCS", b"{k}a", b"{k}b", *options] for options in OPTIONS]
    compare(redis, commands)


def test_the_largest_values(group: Group) -> None:
    value = b"x" * (limits.LCS_BYTES // 2)
    group.execute("MSET", "{k}a", value, "{k}b", value)
    assert group.execute("LCS", "{k}a", "{k}b") == value
    group.execute("APPEND", "{k}b", "x")
    error = group.execute("LCS", "{k}a", "{k}b", "LEN")
    assert error == b"REFUSED LCS takes two values of at most 8192 bytes together"
