"""Random commands on keys, most of them plausible. They follow from how the commands are declared.

No time to live in them depends on the moment of execution. Newer commands have `random_types`.
"""

import random
from collections.abc import Sequence
from functools import cache

from eraft._impl import row_codec
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.grammar import Argument, Option
from eraft.shardkv.command_table.specs import ALL_COMMANDS, CommandSpec, Kind
from eraft.shardkv.command_table.times import LateTime, Time
from eraft.shardkv.errors import INT64_MAX
from tests.shardkv.redis_version import redis_has

FAR_S = 4_000_000_000
PAST_S = 1_000_000_000

KEYS = [b"k", b"{k}a", b"{k}b", b"{k}", b"", b"other", b"k\0\r\n", b"{}k"]
IN_ONE_BUCKET = KEYS[:3]
NEVER_SET = [b"{k}never-set"]
INTEGERS = (
    b"0|-1|3|-3|7|10|100|-0|+1| 1|1 |01|1.0||abc|1_0|9223372036854775808|"
    b"-9223372036854775808|-9223372036854775809|9223372036854775800|100000000000000000000|"
    b"4294967296"
).split(b"|")
FLOATS = (
    b"0.1|-0.1|3.14159|1e3|1E-3|5.|.5|.|1e|e1|1e4000|-1e4000|1e5000|1e-5000|1e-4940|"
    b"inf|-INF|Infinity|nan|0x10|0X1p-3|0x|0x.8|0x1p|+1.5|++1|1e+2|"
    b"18446744073709551615|18446744073709551617|0.30000000000000004|1e17|1e-17|"
    b"3.00000000000000000005|0e999999|123456789012345.678901234|5e-18"
).split(b"|")
TEXTS = [b"hello world", b"1", b"9223372036854775807", b"v", b"", b"\0\xff\r\n", b"x" * 300]
ROWS = [row_codec.encode_row(1, deadline_s * 1000, b"of a row") for deadline_s in (0, FAR_S)]
WORDS = [b"AND", b"or", b"XOR", b"NOT"]
VALUES = [*TEXTS, *INTEGERS, *FLOATS, *ROWS, *WORDS]
TIMES = [
    *(b"%d000" % FAR_S, b"%d500" % FAR_S, b"%d" % FAR_S, b"%d" % (FAR_S + 1), b"%d" % PAST_S),
    *(b"9223372036854775", b"0", b"-1", b"x", b"1.5", b"%d000" % PAST_S, b"9223372036854776"),
    *(b"9223372036854775807", b"9223372036854775808", b"-9223372036854775808"),
    *(b"-9223372036854775", b"-9223372036854776"),
]
RESTS = {
    b"BITCOUNT": ["", "0 -1", "-3 1", "5 17 BIT", "-9 x"],
    b"BITPOS": ["", "1", "1 -1", "9 -3 BIT", "0 1 x"],
    b"BITFIELD": [
        *("", "GET u8 0 GET i5 #2", "SET u9 3 300 GET i64 0", "INCRBY i7 #3 50 INCRBY u1 0 1"),
        *("OVERFLOW SAT INCRBY u8 0 -100", "OVERFLOW FAIL INCRBY i16 90 30000", "SET u8 0"),
    ],
    b"BITFIELD_RO": ["GET u8 0 GET i5 #2", "GET i64 #1", "SET u8 0 1"],
}
"""What follows the arguments of the commands that read the rest by themselves."""
OFTEN = 6
"""So many of the first texts that are right come as often as all others, so that texts meet."""


def is_in_random_types(spec: CommandSpec) -> bool:
    """Return whether a command came with the collections or later. DUMP takes any type."""
    return (spec.on_collections and spec.protocol == 3) or spec.protocol > 3


@cache
def _commands(own: bool) -> list[CommandSpec]:
    """Return all commands on keys, with `own` also those that Redis answers in another way."""
    found = [ALL_COMMANDS[name] for name in sorted(ALL_COMMANDS)]
    return [
        spec
        for spec in found
        if spec.kind in (Kind.READ, Kind.WRITE)
        and spec.group != "transactions"
        and not is_in_random_types(spec)
        and (own or (redis_has(spec) and spec.group != "server"))
    ]


def _options(spec: CommandSpec, own: bool) -> list[Option]:
    """Return the options of a command, with `own` also those that Redis does not have."""
    options = spec.syntax.options.values()
    return [option for option in options if own or option.word.decode() not in spec.differs]


def _steady(value: object) -> bool:
    """Whether this is no time to live that ends soon by one clock and late by another."""
    if not isinstance(value, Time):
        return True
    if value.relative:
        return value.amount_ms <= 0 or value.amount_ms > INT64_MAX - PAST_S * 1000
    return not PAST_S * 1000 < value.amount_ms < FAR_S * 1000


@cache
def _texts(argument: Argument) -> tuple[list[bytes], list[bytes]]:
    """Return the texts that are right for an argument, and those that are wrong."""
    right, wrong = [], []
    for text in TIMES if argument.name == "time" else VALUES:
        try:
            value = text if argument.read is None else argument.read(text)
            if isinstance(value, LateTime):
                value = value.read(text)
        except validation.CommandError:
            wrong.append(text)
        else:
            if _steady(value):
                right.append(text)
    return right, wrong


def _text(rng: random.Random, argument: Argument) -> bytes:
    right, wrong = _texts(argument)
    if not right or (wrong and rng.random() < 0.15):
        return rng.choice(wrong)
    return rng.choice(right[:OFTEN] if rng.random() < 0.5 else right)


def _options_of(rng: random.Random, spec: CommandSpec, own: bool) -> list[bytes]:
    args, groups = [], set()
    options = _options(spec, own)
    for _ in range(rng.choice((0, 1, 1, 1, 2, 2, 3)) if options else 0):
        option = rng.choice(options)
        if option.group in groups and rng.random() < 0.8:
            continue
        groups.add(option.group)
        args.append(option.word if rng.random() < 0.8 else option.word.lower())
        args += [_text(rng, value) for value in option.values]
    if rng.random() < (0.1 if options else 0.02):
        args.append(rng.choice((b"bogus", *rng.choice(_commands(own)).syntax.options)))
    return args


def command(rng: random.Random, own: bool = False, keys: Sequence[bytes] = ()) -> list[bytes]:
    """Return a random command, most of the time a plausible one.

    With `own` it may also be one of eraft's own, or have such an option. `keys` are the ones that
    it may have, otherwise mostly those of one bucket.
    """
    keys = keys or (IN_ONE_BUCKET if rng.random() < 0.8 else KEYS)
    if rng.random() < 0.15:  # many keys should exist, and some of them have a TTL
        lasting = [b"SET", rng.choice(keys), rng.choice(VALUES)]
        return lasting + [b"EXAT", b"%d" % FAR_S] * rng.randrange(2)
    spec = rng.choice(_commands(own))
    if "nondeterministic_output" in spec.tips:  # the answer depends on the moment
        keys = NEVER_SET
    syntax = spec.syntax
    arguments = list(syntax.arguments)
    if syntax.repeated:
        arguments += arguments[-syntax.repeated :] * rng.randrange(3)
    args = spec.name.split(b"|")
    args += [rng.choice(keys) if it.is_key else _text(rng, it) for it in arguments]
    args += _options_of(rng, spec, own)
    if syntax.open:
        args += rng.choice(RESTS[spec.name]).encode().split()
    chance = rng.random()
    if chance < 0.03:
        args = args[: rng.randint(1, len(args))]
    elif chance < 0.05:
        args[0] = rng.choice((b"NOSUCH", b"_TICK", b"n\r\no"))
    elif chance < 0.15:
        args[0] = args[0].lower()
    return args


def on_key(rng: random.Random, key: bytes, reads_only: bool) -> list[bytes]:
    """Return a random command that is admitted and has only this key."""
    while True:
        args = command(rng, own=True, keys=[key])
        try:
            spec = validation.lookup(args)
            validation.admit(spec, args)
        except validation.CommandError:
            continue
        own_key = {*validation.keys_of(spec, args)} == {key}
        if own_key and (spec.kind is Kind.READ or not reads_only):
            return args


def number(rng: random.Random) -> bytes:
    """A random decimal or hexadecimal number in one of the forms of C."""
    sign = rng.choice(("", "", "-", "+"))
    if rng.random() < 0.15:
        digits = f"0x{rng.getrandbits(rng.randint(1, 80)):x}"
        power = f"p{rng.randint(-90, 90)}" if rng.random() < 0.5 else ""
        return f"{sign}{digits}{power}".encode()
    digits = str(rng.randrange(10 ** rng.randint(1, 25)))
    point = rng.randint(0, len(digits))
    exponent = rng.choice(("", "", "", f"e{rng.randint(-30, 30)}", f"E{rng.randint(-4990, 4990)}"))
    return f"{sign}{digits[:point]}.{digits[point:]}{exponent}".encode()


def entry(rng: random.Random) -> list[list[bytes]]:
    """Random writes as they are logged, some of them with a time to live."""
    found: list[list[bytes]] = []
    while len(found) < 10:
        args = command(rng, own=True)
        chance = rng.random()
        key = b"key%d" % rng.randrange(50)
        if chance < 0.3:
            args = [b"SET", key, number(rng)]
        elif chance < 0.5:
            args = [b"EXPIRE", key, b"%d" % rng.randint(1, 90)]
        try:
            spec = validation.lookup(args)
            if spec.kind is Kind.WRITE:
                found.append(validation.admit(spec, args))
        except validation.CommandError:
            continue
    return found
