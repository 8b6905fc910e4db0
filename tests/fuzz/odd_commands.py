"""Commands that are drawn from the syntax lines of the command table, with odd arguments."""

import re
from collections.abc import Iterator
from functools import cache
from importlib import import_module
from random import Random
from typing import Final

from eraft.shardkv.command_table.grammar import split
from eraft.shardkv.command_table.key_positions import names_key
from eraft.shardkv.command_table.specs import CommandSpec, Kind, in_order

import_module("eraft.node.node")  # declares the server commands

TYPES: Final = "string", "hash", "list", "set", "sorted-set", "stream"
KEYS: Final = {name: [b"{k}%b" % name.encode(), b"{k}%b2" % name.encode()] for name in TYPES}
"""By the command group that usually fills them. All are in one bucket."""
ALL_KEYS: Final = [*(key for keys in KEYS.values() for key in keys), b"{k}", b"{k}\0\xff"]

_EDGES: Final = [
    sign * (2**bits + step)
    for bits in (7, 8, 16, 31, 32, 53, 62, 63, 64)
    for step in (-1, 0, 1)
    for sign in (1, -1)
]
_ZEROS: Final = b"0" * 4400
"""More digits than `int` converts, and fewer than a number of Redis may have."""
INTEGERS: Final = [
    *(b"%d" % it for it in (*_EDGES, 2**63 // 1000, 2**63 // 1000 + 1, 1_700_000_000_001)),
    *(b"-0", b"+1", b"01", b" 1", b"1 ", b"1_0", b"1\0", b"-", b"#1", b"#%d" % 2**31),
    *(_ZEROS, b"-" + _ZEROS, _ZEROS + b"1", b"9" * 4400, "٣".encode(), "²".encode()),
]
FLOATS: Final = [
    *b"inf -inf +INF infinity nan -nan 1e308 -1.7976931348623157e308 1e309 5e-324 1e-400".split(),
    *b"-0.0 .5 5. . 1e 1e+ 1.1e4932 1e-4950 1e99999999999999999999 0e99999999999999999999".split(),
    *b"0x 0x. 0x1p 0x.8 0x1p1023 0x1p1024 0x1p16383 0x1p-16445 0x1p99999999999 0x0x1 0x-1".split(),
    *(b"0x1p" + _ZEROS, b"0x1p-" + _ZEROS + b"1", b"0x" + _ZEROS + b"1", b"1e" + _ZEROS),
    *(b"0." + _ZEROS + b"1", b"1" + _ZEROS, b"0x" + b"f" * 4400, b"0x\xff"),
]
BOUNDS: Final = [b"-", b"+", b"(", b"[", b"[a", b"(b", b"(1", b"(-inf", b"(inf", b"(nan", b"((1"]
_ID_PARTS: Final = b"0", b"1", b"5", b"%d" % (2**63), b"%d" % (2**64 - 1)
IDS: Final = [
    *(b"%b-%b" % (ms, sequence) for ms in _ID_PARTS for sequence in _ID_PARTS),
    *(b"%d-*" % ms for ms in (0, 5, 2**64 - 1)),
    *(b"(0-0", b"(%d-%d" % (2**64 - 1, 2**64 - 1), b"%d" % 2**64, b"1-", b"1--1", b"1-" + _ZEROS),
    *(b"*", b"$", b">", b"-", b"+"),
]
PATTERNS: Final = [
    *rb"* ? [ [] [^ [^] [a- [z-a] [\ \ a\ [a-\] # {k}* {k}*->a *-> {k}string*->".split(),
    *(b"*a" * 40, b"[\0-\xff]*", b"?" * 300),
]
TEXTS: Final = [b"", b"\0", b"\r\n", b"\xff\xfe", b"%s%d{0}", b"a b", b"x" * 256, b"y" * 3000]
ODD: Final = [INTEGERS, FLOATS, BOUNDS, IDS, PATTERNS, TEXTS]

_SMALL: Final = [b"0", b"1", b"1", b"2", b"3", b"-1", b"-2", b"10", b"1000"]
_NAMES: Final = [b"a", b"a", b"1", b"2"]
_USUAL: Final = {
    r"(.*-|last)?id": ([b"0", b"0-1", b"1", b"1-1", b"5-0", b">", b"*"], IDS),
    "min-idle-time": ([b"0"], INTEGERS),
    "start|end|threshold": ([*_SMALL, b"-", b"+"], IDS + INTEGERS),
    "min|max|stop": ([*_SMALL, b"-inf", b"inf", *BOUNDS[:7]], BOUNDS + FLOATS),
    ".*:(float|number)": ([*_SMALL, b"0.01", b"inf", b"-inf"], FLOATS),
    ".*pattern|parameter": ([b"*", b"a*", b"#", b"{k}hash*->a", b"{k}string*"], PATTERNS),
    "encoding": ([b"u8", b"i64", b"u63", b"i1"], [b"u64", b"i0", b"u" + _ZEROS]),
    "operation.*": ([b"AND", b"OR", b"XOR", b"NOT"], TEXTS),
    "type|kind": ([b"hash", b"list", b"set", b"zset", b"stream"], TEXTS),
    ".*:(bit|wanted)": ([b"0", b"1"], INTEGERS),
    ".*(:|seconds|time|offset).*": (_SMALL, INTEGERS),
    "value|element|member|field": (_NAMES, INTEGERS + FLOATS + TEXTS),
    ".*": (_NAMES, TEXTS),
}
"""By the name of an argument: texts that let a command get far, and odd ones of the same kind."""


def specs(*kinds: Kind) -> list[CommandSpec]:
    """Return the commands of these kinds."""
    return [spec for spec in in_order() if spec.kind in kinds]


def odd_text(rng: Random) -> bytes:
    """Return an odd text of any kind."""
    return rng.choice(rng.choice(ODD))


def draw(rng: Random, spec: CommandSpec, oddness: float = 0.3) -> list[bytes]:
    """Return a command that follows its syntax line; `oddness` is the share of odd arguments."""
    args = list(_Drawing(rng, spec, oddness).words(spec.syntax.line))
    if len(args) > 1 and rng.random() < oddness / 4:
        index = rng.randrange(1, len(args))
        args[index : index + 1] = rng.choice(([], [odd_text(rng)], args[index:][:2] * 2))
    return args


class _Drawing:
    def __init__(self, rng: Random, spec: CommandSpec, oddness: float) -> None:
        self._rng = rng
        self._oddness = oddness
        self._keys = KEYS.get("string" if spec.group == "bitmap" else spec.group, ALL_KEYS)
        self._length = rng.choice((1, 1, 2, 3))
        """Of all lists, as those of one command often have to match."""

    def words(self, line: str) -> Iterator[bytes]:
        """Yield the arguments for a syntax line, or for the part of it within brackets."""
        for token in _split(self._rng.choice(_split(line, "|")), " "):
            if token.endswith(" ...]"):
                for _ in range(self._length - 1):
                    yield from self.words(token[1:-5])
            elif token[0] in "<[":
                if token[0] == "<" or self._rng.random() < 0.4:
                    yield from self.words(token[1:-1])
            elif token != "...":
                yield self._argument(token) if token[0].islower() else token.encode()

    def _argument(self, name: str) -> bytes:
        rng = self._rng
        is_odd = rng.random() < self._oddness
        if names_key(name):
            return rng.choice(ALL_KEYS if is_odd else self._keys)
        if name.startswith("numkeys") and not is_odd:
            return b"%d" % self._length
        if is_odd and rng.random() < 0.2:
            return odd_text(rng)
        return rng.choice(_texts(name)[is_odd])


_split = cache(split)


@cache
def _texts(name: str) -> tuple[list[bytes], list[bytes]]:
    return next(texts for names, texts in _USUAL.items() if re.fullmatch(names, name))
