"""INCR and its kin: the commands on strings that hold a number.

`find_short` returns the version, the expiry time and the value of a key. It returns a value that is
too large for a number as empty, so that parsing it fails.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

from eraft import limits
from eraft.shardkv.command_table.grammar import to_float
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.errors import (
    INT64_MAX,
    INT64_MIN,
    NOT_A_FLOAT,
    NOT_AN_INTEGER,
    CommandError,
    error,
    parse_int,
)
from eraft.shardkv.types import longdouble
from eraft.shardkv.types.keyspace import Data, Reply

OVERFLOW = error(b"increment or decrement would overflow")
NOT_FINITE = error(b"increment would produce NaN or Infinity")


def _check_decrement(args: list[bytes]) -> None:
    if parse_int(args[2]) == INT64_MIN:
        raise CommandError(error(b"decrement would overflow"))


def text_of_number(text: bytes) -> bytes:
    """Check that an argument is a number, and return its text unchanged."""
    to_float(text)
    return text


number = CommandGroup("string", "string", {"number": text_of_number})
_COUNTER = {"flags": "denyoom fast", "use": "RW access update"}


@number.write("INCR key", "1.0.0", "Adds one to an integer", **_COUNTER)
def incr(data: Data, key: bytes) -> Reply:
    return incrby(data, key, 1)


@number.write("DECR key", "1.0.0", "Takes one from an integer", **_COUNTER)
def decr(data: Data, key: bytes) -> Reply:
    return incrby(data, key, -1)


@number.write(
    "DECRBY key decrement:int",
    "1.0.0",
    "Takes a number from an integer",
    check=_check_decrement,
    skippable_check=True,
    **_COUNTER,
)
def decrby(data: Data, key: bytes, decrement: int) -> Reply:
    return incrby(data, key, -decrement)


@number.write("INCRBY key increment:int", "1.0.0", "Adds a number to an integer", **_COUNTER)
def incrby(data: Data, key: bytes, increment: int) -> Reply:
    found = data.find_short(key)
    if found is None:
        data.put(key, b"%d" % increment)
        data.notify(b"incrby", key)
        return increment
    _, expiry_ms, value = found
    old = parse_int(value)
    if old is None:
        return NOT_AN_INTEGER
    if not INT64_MIN <= old + increment <= INT64_MAX:
        return OVERFLOW
    data.change(key, b"%d" % (old + increment), expiry_ms, expiry_ms)
    data.notify(b"incrby", key)
    return old + increment


def _digits(text: bytes) -> int:
    return longdouble.digits(text, longdouble.parse(text))


def _work_of_digits(old_bytes: int, key: bytes, increment: bytes) -> int:
    """Estimate the work of INCRBYFLOAT. A short text such as 1e4000 stands for many digits."""
    old_digits = old_bytes if old_bytes < longdouble.TEXT_LIMIT else 0
    return (_digits(increment) + old_digits) * limits.DIGIT_WORK_BYTES


@number.write(
    "INCRBYFLOAT key increment:number",
    "2.6.0",
    "Adds a number to a number with a fraction",
    reaches=lambda key, increment: _digits(increment),
    work=_work_of_digits,
    **_COUNTER,
)
def incrbyfloat(data: Data, key: bytes, increment: bytes) -> Reply:
    found = data.find_short(key)
    _, expiry_ms, value = (0, 0, b"0") if found is None else found
    old = longdouble.parse(value)
    amount = longdouble.parse(increment)
    digits = longdouble.digits(value, old) + longdouble.digits(increment, amount)
    data.add_work(digits * limits.DIGIT_WORK_BYTES)
    if old is None or amount is None:
        return NOT_A_FLOAT
    total = longdouble.add(old, amount)
    if total is None:
        return NOT_FINITE
    text = longdouble.to_text(total)
    if found is None:
        data.put(key, text)
    else:
        data.change(key, text, expiry_ms, expiry_ms)
    data.notify(b"incrbyfloat", key)
    return text
