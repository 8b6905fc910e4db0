"""Syntax of fast-path commands and reply shapes, shared by the command table and the parser.

Releases have offered these in `eraft.types`, so fields and arguments keep their names: `form` is a
reply shape.
"""

from collections.abc import Callable
from enum import IntEnum
from typing import Final, NamedTuple, TypeAlias

FAST_ARGS: Final = 128
"""The most arguments of a fast-path command, with its name."""
DELETIONS: Final = frozenset((b"DEL", b"UNLINK"))
"""The commands that a write set logs with only those keys that existed."""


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
    """One reply for all keys of a command: how many exist. So EXISTS answers several keys."""
    CALL = 12
    """The reply of the command's own handler or function. In place of the command's row key there
    is that key up to its bucket, and from `CALL_OFFSET` on the command as the log would have it."""
    ELEMENT = 13
    """A CALL whose reply is at most one element, and null without the key. So it may ride."""
    NUMBER = 14
    """The same for a reply that is an integer, and 0 without the key."""


CALLS: Final = (ReplyShape.CALL, ReplyShape.ELEMENT, ReplyShape.NUMBER)
"""Reads of these shapes that do not ride are all served as the first one."""
CALL_OFFSET: Final = 7


class FastOption(NamedTuple):
    """An option behind the other arguments of a fast-path command."""

    word: bytes
    """In upper case."""
    group: int
    """Options of one group exclude each other. The same one may come again; the last counts."""
    value: bytes = b""
    """The kind of the argument behind it, empty for none."""
    copies: bool = False
    """Whether the command, with this option, copies the old value of its key."""


class FastSyntax(NamedTuple):
    """A client's command that needs no more checks than these; the parser admits it by itself.

    The kinds of arguments are `k` for a key, `v` for any bytes, `i` for an integer of at most 18
    digits, `t` for a positive number of at most 15, `o` for an offset of at most 9, `b` for a bit,
    and `f` for a decimal fraction of at most 32 characters, without an exponent. In a table,
    the first argument is a key.
    """

    name: bytes
    """In upper case."""
    kinds: bytes
    """The kind of each argument behind the name."""
    repeats: int = 0
    """So many of the last kinds may come again and again."""
    options: tuple[FastOption, ...] = ()
    form: int = 0
    """0 for a write, otherwise the reply shape of a read."""
    copies: bool = False
    """Whether it copies the old value of its key."""
    returns: bool = False
    """Whether its reply may be the old value, if it copies that."""
    open: bool = False
    """Whether any arguments may follow, which its function checks."""
    values: int = 1
    """How many values or elements the reply to a write may have. An inspected one always counts
    them; one of a table only if it returns what it copies."""
    whole: bool = False
    """Whether a write may take all elements of its keys. It is cheap only if they have no pages."""
    bounded: bool | Callable[[list[bytes]], bool] = False
    """Its row in `eraft.shardkv.command_table.bounded`."""


Inspector: TypeAlias = Callable[..., FastSyntax | None]
"""Returns the syntax of just this call, with only the kinds `k` and `v`; None for the slow path.
Its name replaces the first argument. A script passes True behind the arguments: it executes the
call at once, so no cost has to be foreseen."""


READ: Final = 1
WRITE: Final = 2
"""The rights on a key, as bits."""
PATTERN_ELEMENTS: Final = 63
"""The automaton of a fast-path pattern has a bit for each element, and one for the start."""


class KeyPattern(NamedTuple):
    """A user's pattern of keys: a prefix, and a Shift-And automaton for the rest of the key."""

    rights: int
    key_bytes: int
    """The longest key that the parser matches."""
    prefix: bytes
    masks: bytes
    """For each byte, the elements that match it: 256 numbers of 64 bits, in the machine's order."""
    stars: int
    end: int


_RANGE_MASK = 0xFFFFFF
_RANGE_SIGN = 0x800000
RANGE_LIMIT = 1 << 23
"""A fast-path GETRANGE has a start and an end of at least minus this, and less than this."""


def range_shape(start: int, end: int) -> int:
    """Return the reply shape of a fast-path GETRANGE."""
    return ReplyShape.RANGE | (start & _RANGE_MASK) << 8 | end << 32


def range_of(form: int) -> tuple[int, int]:
    """Return start and end of a fast-path GETRANGE."""
    return (form >> 8 & _RANGE_MASK ^ _RANGE_SIGN) - _RANGE_SIGN, form >> 32
