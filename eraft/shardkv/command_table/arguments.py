"""Parsers for arguments that several files of `commands/` share. They raise Redis's errors.

The file also has common values for the *facts* of a declaration, its keyword arguments: see
`CommandSpec`.
"""

from collections.abc import Callable
from typing import Final, NamedTuple, TypeAlias

from eraft import features, limits
from eraft.shardkv.errors import (
    INT64_MAX,
    INT64_MIN,
    SYNTAX_ERROR,
    CommandError,
    error,
    limit_error,
    not_yet,
    parse_digits,
    parse_int,
    to_int,
)
from eraft.shardkv.glob_patterns import Pattern

Elements: TypeAlias = Callable[[list[bytes]], int]
"""A function for `CommandSpec.elements`: it returns how many elements a command may take."""

_CURSOR_CHARS: Final = 20
_NOT_POSITIVE: Final = b"value is out of range, must be positive"


def one_element(_args: list[bytes]) -> int:
    """The `Elements` of a command such as HGET."""
    return 1


def all_elements(_args: list[bytes]) -> int:
    """The `Elements` of a command such as HGETALL."""
    return INT64_MAX


def counted_at(index: int) -> Elements:
    """Return the `Elements` of a command with an optional count at `index`, by default 1."""
    return lambda args: max(abs(parse_int(args[index]) or 0), 1) if len(args) > index else 1


def counted_by_option(args: list[bytes]) -> int:
    """The `Elements` of a command that takes one, unless it ends with `COUNT count`."""
    return counted_at(len(args) - 1)(args) if args[-2].upper() == b"COUNT" else 1


def scanned_elements(args: list[bytes]) -> int:
    """The `Elements` of HSCAN and its kin.

    With options, COUNT may have its maximum. Without any, the largest reply is a small collection
    that is returned whole.
    """
    return limits.SCAN_COUNT if len(args) > 3 else limits.SMALL_INTEGER_SET


def new_form(is_new: Callable[[list[bytes]], bool]) -> Callable[[list[bytes], int], None]:
    """Return a `check_protocol` for a command that has gained a form in features.REDIS_7_4.

    `is_new` tells whether arguments have that form, which nodes of older releases would refuse.
    """

    def check(args: list[bytes], protocol: int) -> None:
        if protocol < features.REDIS_7_4 and is_new(args):
            raise CommandError(not_yet(b"this form of '%b'" % args[0].lower()))

    return check


def in_range(text: bytes, low: int, high: int = INT64_MAX, problem: bytes = b"") -> int:
    """Read an integer from `low` to `high`. If `problem` is given, it is the text of any error."""
    number = parse_int(text) if problem else to_int(text)
    if number is None or not low <= number <= high:
        problem = problem or b"value is out of range, value must between %d and %d" % (low, high)
        raise CommandError(error(problem))
    return number


def not_negative(text: bytes) -> int:
    """Read a count."""
    return in_range(text, 0, problem=_NOT_POSITIVE)


def random_count(args: list[bytes], word: bytes = b"") -> tuple[int, bool]:
    """Read the count of SRANDMEMBER and its kin, and whether `word` (as WITHVALUES) follows it."""
    count = in_range(args[2], INT64_MIN + 1)
    if len(args) == 3:
        return count, False
    if [arg.upper() for arg in args[3:]] != [word]:
        raise CommandError(SYNTAX_ERROR)
    # With values the reply is twice as long, and Redis refuses a count that would overflow.
    if abs(count) > INT64_MAX // 2:
        raise CommandError(error(b"value is out of range"))
    return count, True


def ranks_between(start: int, stop: int, length: int) -> tuple[int, int]:
    """Return the first rank and the length of the range from `start` to `stop`, both included.

    As in LRANGE, a negative index counts from the end of a collection of `length` elements.
    """
    start = max(start + length, 0) if start < 0 else start
    stop = stop + length if stop < 0 else min(stop, length - 1)
    return (start, stop - start + 1) if start <= stop else (0, 0)


def counted_keys(args: list[bytes], index: int, beyond: bytes = b"syntax error") -> list[bytes]:
    """Return the keys behind `numkeys` at an index; `beyond` is the error if there are fewer."""
    count = in_range(args[index], 1, problem=b"numkeys should be greater than 0")
    if count > len(args) - index - 1:
        raise CommandError(error(beyond))
    return args[index + 1 : index + 1 + count]


class Pop(NamedTuple):
    """The arguments behind the keys of LMPOP, ZMPOP and their blocking variants."""

    at_start: bool
    max_count: int

    @classmethod
    def read(cls, args: list[bytes], ends: tuple[bytes, bytes]) -> "Pop":
        """Read `<LEFT|RIGHT> [COUNT count]`. `ends` has the two words, as LEFT and RIGHT."""
        if not args or args[0].upper() not in ends:
            raise CommandError(SYNTAX_ERROR)
        count = 1
        if len(args) > 2 and args[1].upper() == b"COUNT":
            count = in_range(args[2], 1, problem=b"count should be greater than 0")
        elif len(args) > 1:
            raise CommandError(SYNTAX_ERROR)
        if len(args) > 3:
            raise CommandError(SYNTAX_ERROR)
        return cls(args[0].upper() == ends[0], count)


# Scans


def scan_pattern(text: bytes) -> bytes:
    """Read MATCH."""
    if len(text) > limits.PATTERN_SIZE_BYTES:
        size_bytes = limits.PATTERN_SIZE_BYTES
        raise CommandError(limit_error(b"pattern exceeds maximum allowed size (%d)" % size_bytes))
    return text


def scan_count(text: bytes) -> int:
    """Read COUNT; above the limit it becomes the limit."""
    number = to_int(text)
    if number < 1:
        raise CommandError(SYNTAX_ERROR)
    return min(number, limits.SCAN_COUNT)


def scan_cursor(text: bytes) -> int:
    """Read a cursor as C's strtoul does: signs, leading zeros and an empty text are valid.

    A NUL ends the text.
    """
    text = text.split(b"\0", 1)[0]
    digits = text[1:] if text[:1] in (b"+", b"-") else text
    if not text:
        return 0
    cursor = parse_digits(digits, _CURSOR_CHARS)
    if cursor is None or cursor >= 2**64:
        raise CommandError(error(b"invalid cursor"))
    return -cursor % 2**64 if text[:1] == b"-" else cursor


def scan_options(args: list[bytes], flag: bytes | None = None) -> tuple[Pattern, int, bool]:
    """Read `[MATCH pattern] [COUNT count]` of HSCAN and its kin, and whether a `flag` is given."""
    pattern = b"*"
    count = 10
    has_flag = False
    rest = iter(args[3:])
    for word in map(bytes.upper, rest):
        if word == flag:
            has_flag = True
        elif word not in (b"MATCH", b"COUNT") or (value := next(rest, None)) is None:
            raise CommandError(SYNTAX_ERROR)
        elif word == b"MATCH":
            pattern = scan_pattern(value)
        else:
            count = scan_count(value)
    return Pattern(pattern), count, has_flag


RANDOM_ELEMENTS: Final = {"tips": "nondeterministic_output", "raw": True, "elements": counted_at(2)}
"""The facts that HRANDFIELD, SRANDMEMBER and ZRANDMEMBER are declared with."""
SCANNED_ELEMENTS: Final = {**RANDOM_ELEMENTS, "elements": scanned_elements}
"""The facts that HSCAN, SSCAN and ZSCAN are declared with."""
