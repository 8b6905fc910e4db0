"""The part of `record.py` for rare inputs, which random commands hardly make."""

import random

from eraft.shardkv import transactions
from tests.compat.entries import Entry
from tests.compat.recorded import Recorded

NUMBERS = (
    *("0x1p3", "0X.8P-1", "-0xa.Bp+02", "0x10", f"0x1p{'0' * 4000}5", f"0x{'f' * 40}p-150"),
    *("0x1p", "0xp1", "0x1_0", "0x1p16384", "0x1p1000000", "0x0p999999", f"1e{'0' * 40}2", "inf"),
)
"""Texts that C reads as a long double, or nearly."""
AROUND_A_LARGE_ELEMENT = """
RPUSH l a # b | LPOP l 2 | RPUSH l c | LSET l 0 # | LSET l 0 d | COPY l {l}2
HSET h a # b c | HSET h a d | HSET h # e | HDEL h # | COPY h {h}2
SADD s a # | SREM s # | SADD s b | SUNIONSTORE {s}2 s
ZADD z 1 # 2 a | ZPOPMIN z | ZADD z 3 b | ZRANGESTORE {z}2 z 0 -1
XADD x 1 f # | XADD x MAXLEN 1 2 f a | XADD x 3 f b | COPY x {x}2
"""
"""Each command is an entry, in which `#` stands for the large element."""


def numbers() -> list[Entry]:
    """Each one as a stored value and as an increment."""
    group = Recorded("odd numbers")
    for text in NUMBERS:
        group.execute("MSET", "{n}stored", text, "{n}sum", 1)
        group.execute("INCRBYFLOAT", "{n}stored", 1)
        group.execute("INCRBYFLOAT", "{n}sum", text)
        group.execute("HINCRBYFLOAT", "{n}hash", group.index, text)
    return group.entries


def large_elements() -> list[Entry]:
    """The root of a collection keeps the size of its largest element, also after that has gone."""
    group = Recorded("large elements")
    for line in AROUND_A_LARGE_ELEMENT.strip().splitlines():
        for command in line.split(" | "):
            group.clients(command.replace("#", "x" * 3000))
    return group.entries


def differences() -> list[Entry]:
    """The pages of a result depend on the order in which its members are found."""
    group, rng = Recorded("differences"), random.Random(1)
    sets, sorted_sets = ([f"{{d}}{kind}{number}" for number in range(12)] for kind in "sz")
    for number, (set_key, sorted_key) in enumerate(zip(sets, sorted_sets, strict=True)):
        members = [f"member {it}" for it in rng.sample(range(900), 20 if number else 600)]
        group.execute("SADD", set_key, *members)
        group.execute("ZADD", sorted_key, *(it for pair in enumerate(members) for it in pair))
    for step in (1, -1):
        group.execute("SDIFFSTORE", "{d}result", *sets[::step], "{d}none")
        for keys in (sets, sorted_sets, [sorted_sets[0], *sets[1:]]):
            group.execute("ZDIFFSTORE", "{d}result", len(keys), *keys[::step])
    return group.entries


def errors() -> list[Entry]:
    """An error in place of a command, outside of a transaction."""
    group = Recorded("logged errors")
    group.entry([b"INCR", b"k"], [transactions.ERROR, b"ERR refused"], [b"INCR", b"k"])
    return group.entries


PARTS = (numbers, large_elements, differences, errors)
