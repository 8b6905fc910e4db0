"""Syntax of fast-path commands and reply shapes, shared by the command table and the parser.

A *fast-path command* is one that the compiled parser checks and admits by itself, without calling
Python. `shardkv/command_table/fast_commands.py` describes such commands with `FastSyntax`, and
`shardkv/permissions.py` describes a user's keys with `KeyPattern`. A *reply shape* says how the
reply to a fast-path read is built from its rows. A read *rides* if it goes through the log together
with the writes of its pipeline.

Earlier releases have exported these classes from `eraft.types`, so their fields and arguments keep
the old names. In particular, `form` means a reply shape.
"""

from collections.abc import Callable
from enum import IntEnum
from typing import Final, NamedTuple, TypeAlias

FAST_ARGS: Final = 128
"""The maximum number of arguments of a fast-path command, including its name."""
DELETIONS: Final = frozenset((b"DEL", b"UNLINK"))
"""The commands that delete keys. A write set logs them with only the keys that existed."""


class ReplyShape(IntEnum):
    """How the rows of a fast-path read become its reply."""

    VALUE = 1
    EXISTS = 2
    LENGTH = 3
    TYPE = 4
    TTL = 5
    PTTL = 6
    EXPIRETIME = 7
    PEXPIRETIME = 8
    RANGE = 9
    """A part of the value: the upper bits of the shape say which one, see `range_shape`."""
    VALUES = 10
    """One reply for all keys of a command: their values."""
    COUNT = 11
    """One reply for all keys of a command: how many of them exist, as for EXISTS with several."""
    CALL = 12
    """The command's own handler or function makes the reply. In place of a row key, the read
    carries the first `CALL_OFFSET` bytes of that key, followed by the encoded command."""
    ELEMENT = 13
    """A CALL whose reply is at most one element, and null if the key is missing. It may ride."""
    NUMBER = 14
    """A CALL whose reply is an integer, and 0 if the key is missing. It may ride."""


CALLS: Final = (ReplyShape.CALL, ReplyShape.ELEMENT, ReplyShape.NUMBER)
"""The shapes whose reads are all served as CALL, unless they ride."""
CALL_OFFSET: Final = 7
"""The length of a row key up to and including its bucket."""


class FastOption(NamedTuple):
    """An option behind the other arguments of a fast-path command."""

    word: bytes
    """In upper case."""
    group: int
    """Options of one group exclude each other. An option may be repeated, and the last counts."""
    value: bytes = b""
    """The kind of the argument behind it, empty for none."""
    copies: bool = False
    """Whether the command, with this option, copies the old value of its key."""


class FastSyntax(NamedTuple):
    """The syntax of a fast-path command. A call that matches it needs no further checks.

    Each argument has one of these kinds:

        k   a key
        v   any bytes
        i   an integer of at most 18 digits
        t   a positive number of at most 15 digits
        o   an offset of at most 9 digits
        b   a bit
        f   a decimal fraction of at most 32 characters, without an exponent

    A syntax is either in the parser's table, or an `Inspector` returns it for a single call. In the
    table, the first argument is a key.
    """

    name: bytes
    """In upper case."""
    kinds: bytes
    """The kind of each argument behind the name."""
    repeats: int = 0
    """The number of kinds at the end of `kinds` that may be repeated, as the pairs of MSET are."""
    options: tuple[FastOption, ...] = ()
    form: int = 0
    """0 for a write, otherwise the reply shape of a read."""
    copies: bool = False
    """Whether it copies the old value of its key."""
    returns: bool = False
    """Whether its reply may be the old value, if it copies that."""
    open: bool = False
    """Whether any further arguments may follow. The command's function checks those."""
    values: int = 1
    """The maximum number of values or elements in the reply to a write. It always counts for the
    syntax of an `Inspector`. For a syntax in the table, it counts only if the call copies the old
    value and returns it."""
    whole: bool = False
    """Whether a write may take all elements of its keys. It is cheap only if they have no pages."""
    bounded: bool | Callable[[list[bytes]], bool] = False
    """Whether the command is bounded, or a function of its arguments that decides this: see
    `eraft.shardkv.command_table.bounded`."""


Inspector: TypeAlias = Callable[..., FastSyntax | None]
"""A function that returns the syntax of one call, or None if the call needs the slow path.

That syntax has only the kinds `k` and `v`, and its name replaces the call's first argument. A
script passes True after the arguments. It executes the call at once, so no cost has to be
estimated."""


READ: Final = 1
WRITE: Final = 2
"""The rights on a key, as bits."""
PATTERN_ELEMENTS: Final = 63
"""The maximum number of elements in a `KeyPattern`. Its automaton has 64 bits: one for each
element, and one for the start."""


class KeyPattern(NamedTuple):
    """A user's pattern of keys: a prefix, and a Shift-And automaton for the rest of the key."""

    rights: int
    key_bytes: int
    """The longest key that the parser matches."""
    prefix: bytes
    masks: bytes
    """For each byte, the elements that match it: 256 numbers of 64 bits, in the machine's order."""
    stars: int
    """The bits of the states that stay set at any byte, because the pattern has a `*` there."""
    end: int
    """The bit of the state in which the key matches."""


_RANGE_MASK = 0xFFFFFF
_RANGE_SIGN = 0x800000
RANGE_LIMIT = 1 << 23
"""A GETRANGE takes the fast path only if both offsets are in `range(-RANGE_LIMIT, RANGE_LIMIT)`."""


def range_shape(start: int, end: int) -> int:
    """Return the reply shape of a fast-path GETRANGE: `start` is in bits 8 to 31, `end` above."""
    return ReplyShape.RANGE | (start & _RANGE_MASK) << 8 | end << 32


def range_of(form: int) -> tuple[int, int]:
    """Return start and end of a fast-path GETRANGE."""
    start = (form >> 8 & _RANGE_MASK ^ _RANGE_SIGN) - _RANGE_SIGN  # extends the sign of 24 bits
    return start, form >> 32
