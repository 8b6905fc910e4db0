"""The table of fast-path commands, which the parser admits without further checks.

The node fills the table from the declarations of commands. The parser looks each command up here.
If its arguments have the declared form, it goes straight into a write batch or a read. Any other
command takes the slow path, which also makes the errors.
"""

import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from eraft import limits
from eraft._pure.client.write_batch import WriteBatch
from eraft._pure.kv.row_codec import data_key
from eraft.fast_syntax import (
    FAST_ARGS,
    RANGE_LIMIT,
    READ,
    WRITE,
    FastOption,
    FastSyntax,
    Inspector,
    KeyPattern,
    ReplyShape,
    range_shape,
)

__all__ = [
    "MISSING_KEY_REPLIES",
    "Call",
    "CommandTable",
    "checked",
    "inspect",
    "may_be_large",
    "rights_of",
]


_COMMANDS = 192
_OPTIONS = 64
_NAME = re.compile(rb"_?[A-Z][A-Z0-9_.]{0,31}")
_KEY = ord("k")

_FITS: Final[dict[int, Callable[[bytes], object]]] = {
    _KEY: lambda arg: len(arg) <= limits.KEY_SIZE_BYTES,
    ord("v"): lambda arg: True,
    ord("i"): re.compile(rb"0|-?[1-9]\d{0,17}").fullmatch,
    ord("t"): re.compile(rb"[1-9]\d{0,14}").fullmatch,
    ord("o"): re.compile(rb"0|[1-9]\d{0,8}").fullmatch,
    ord("b"): re.compile(rb"[01]").fullmatch,
    ord("f"): re.compile(rb"(?=.{1,32}\Z)-?\d+(\.\d+)?").fullmatch,
}
"""The check for each kind of argument. `FastSyntax` explains the letters."""

MISSING_KEY_REPLIES: Final[dict[int, int | None]] = {
    ReplyShape.VALUE: None,
    ReplyShape.EXISTS: 0,
    ReplyShape.TTL: -2,
    ReplyShape.PTTL: -2,
    ReplyShape.ELEMENT: None,
    ReplyShape.NUMBER: 0,
}
"""The shapes of the reads that the parser may put into the log, each with its reply to a missing
key. These reads have compiled handlers, and their replies tell hits from misses."""


class Call(NamedTuple):
    """A fast-path command that was sent."""

    command: FastSyntax
    keys: list[bytes]
    shape: int
    """0 for a write, otherwise the reply shape, which can depend on the arguments."""
    copies: bool
    """Whether it copies the old value of its key."""
    extended: bool
    """Whether it has more than its usual arguments: further keys, or an option without a value."""
    is_inspected: bool = False

    @property
    def whole(self) -> bool:
        """Whether it may touch all elements of its keys. Any read that cannot ride counts so."""
        return self.shape not in MISSING_KEY_REPLIES if self.shape else self.command.whole

    @property
    def values(self) -> int:
        """The max number of values or elements in its reply, for which room is reserved."""
        if self.whole:
            return len(self.keys)
        if self.shape:
            return int(self.shape in (ReplyShape.VALUE, ReplyShape.ELEMENT))
        is_short = not self.is_inspected and not (self.copies and self.command.returns)
        return 0 if is_short else self.command.values

    @property
    def appends(self) -> bool:
        """Whether it may make a value larger, by as much as its own size."""
        return self.copies and not self.command.returns and b"v" in self.command.kinds

    def is_bounded(self, args: list[bytes]) -> bool:
        """Return whether it may be in a transaction that is logged as it is."""
        # An option that makes the command copy the old value, such as SET's GET, rules that out.
        rule = self.copies == self.command.copies and self.command.bounded
        return rule if isinstance(rule, bool) else rule(args)

    def tagged(self, tag: bytes, args: Sequence[bytes]) -> list[bytes]:
        """Return the command with its canonical name, and with a tag before each of its keys."""
        name = self.command.name
        kinds = self.command.kinds
        repeats = self.command.repeats
        kinds += (kinds[-repeats:] if repeats else b"v") * len(args)
        pairs = zip(kinds, args[1:], strict=False)
        return [name, *(tag + arg if kind == _KEY else arg for kind, arg in pairs)]


def may_be_large(batch: WriteBatch, call: Call) -> bool:
    """Return whether a command may copy or return much, as far as its group's batch knows."""
    if not (call.copies or call.values):
        return False
    row_keys = [data_key(batch.prefix, it) for it in call.keys]
    if batch.large_rows is None or not batch.large_rows.isdisjoint(row_keys):
        return True
    return call.whole and (batch.may_be_paged is None or any(map(batch.may_be_paged, row_keys)))


class CommandTable:
    """The fast-path commands of one user.

    Their keys have to match one of the `prefixes` or `patterns`; if both are empty, all keys do.
    `wrappers` says which of MULTI, EXEC and ERAFT.ONCE the user may call.
    `inspectors` maps the first word of a command, in upper case, to its inspector.
    `one_value` has the commands that may begin an `_EXEC_VALUE`, with their number of arguments.

    Raises:
        ValueError: a command that the parser could not tell apart or read, or too many of them.
    """

    def __init__(
        self,
        fast: Iterable[FastSyntax],
        prefixes: Iterable[bytes] = (),
        wrappers: Collection[bytes] = (),
        patterns: Iterable[KeyPattern] = (),
        inspectors: Mapping[bytes, Inspector] | None = None,
        one_value: Mapping[bytes, int] | None = None,
    ) -> None:
        self.inspectors = dict(inspectors or {})
        self._one_value = dict(one_value or {})
        self._prefixes = tuple(prefixes)
        self._patterns = tuple(patterns)
        self.transactions = b"MULTI" in wrappers and b"EXEC" in wrappers
        """Whether the parser may admit whole transactions of fast-path writes."""
        self.tokens = b"ERAFT.ONCE" in wrappers
        """Whether it may admit fast-path writes that have an idempotency token."""
        self._commands = {command.name: command for command in checked(fast)}
        self.heads = {
            b"*%d\r\n$%d\r\n%b\r\n" % (1 + len(command.kinds), len(name), name): command
            for name, command in self._commands.items()
            if not command.kinds[1:].strip(b"v")
        }
        """The commands that need no check beyond their key, by their encoded count and name."""

    def covers(self, key: bytes, rights: int) -> bool:
        """Return whether a command that needs these rights on this key takes the fast path."""
        if key.startswith(self._prefixes) or not (self._prefixes or self._patterns):
            return True
        return any(it.rights & rights == rights and _matches(it, key) for it in self._patterns)

    def matches(self, key: bytes, rights: int) -> bool:
        """Return whether a prefix or a pattern gives these rights on this key."""
        return bool(self._prefixes or self._patterns) and self.covers(key, rights)

    def returns_one_value(self, call: Call, args: Sequence[bytes]) -> bool:
        """Return whether a command may begin an `_EXEC_VALUE`."""
        return self._one_value.get(call.command.name) == len(args)

    def allows(self, call: Call) -> bool:
        """Return whether all keys of a command are covered."""
        rights = rights_of(call.command) | READ * call.copies
        return all(self.covers(key, rights) for key in call.keys)

    def find(self, args: Sequence[bytes]) -> Call | None:
        """Match a command against the table; return None if it has to take the slow path."""
        command = self._commands.get(args[0].upper())
        if command is None or len(args) > FAST_ARGS:
            return None
        kinds = command.kinds
        repeats = command.repeats
        copies = command.copies
        extended = False
        more = len(args) - 1 - len(kinds)
        if more < 0 or (repeats and more % repeats):
            return None
        if repeats:
            kinds += kinds[-repeats:] * (more // repeats)
            extended = more > 0
        elif more and not command.open:
            options = _read_options(command.options, args[1 + len(kinds) :])
            if options is None:
                return None
            copies = copies or any(option.copies for option in options)
            extended = any(not option.value for option in options)
        if not all(_FITS[kind](arg) for kind, arg in zip(kinds, args[1:], strict=False)):
            return None
        keys = [arg for kind, arg in zip(kinds, args[1:], strict=False) if kind == _KEY]
        shape = command.form
        if shape == ReplyShape.EXISTS and len(keys) > 1:
            shape = ReplyShape.COUNT
        elif shape == ReplyShape.RANGE:
            start, end = int(args[2]), int(args[3])
            if not (-RANGE_LIMIT <= start < RANGE_LIMIT and -RANGE_LIMIT <= end < RANGE_LIMIT):
                return None
            shape = range_shape(start, end)
        return Call(command, keys, shape, copies, extended)


def inspect(inspector: Inspector, args: list[bytes]) -> Call | None:
    """Return the fast-path command that an inspector makes of these arguments, if any."""
    command = inspector(args)
    if command is None:
        return None
    keys = [arg for kind, arg in zip(command.kinds, args[1:], strict=True) if kind == _KEY]
    return Call(command, keys, command.form, command.copies, extended=True, is_inspected=True)


def rights_of(command: FastSyntax) -> int:
    """Return the rights that a command needs on its keys without an option such as SET's GET."""
    if command.form:
        return READ
    # A write that always returns the old value also needs the right to read.
    is_optional = any(option.copies for option in command.options)
    return WRITE | READ * (command.returns and not is_optional)


def _matches(pattern: KeyPattern, key: bytes) -> bool:
    # Redis has a rule of its own for the empty key, which is left to the slow path.
    if not 0 < len(key) <= pattern.key_bytes or not key.startswith(pattern.prefix):
        return False
    # Run the Shift-And automaton that `KeyPattern` describes.
    masks = memoryview(pattern.masks).cast("Q")
    state = 1
    for char in key[len(pattern.prefix) :]:
        state = state << 1 & masks[char] | state & pattern.stars
    return bool(state & pattern.end)


def _read_options(
    options: tuple[FastOption, ...], args: Sequence[bytes]
) -> Iterable[FastOption] | None:
    """Parse arguments as options; return None if one is invalid, or if two conflict."""
    by_word = {option.word: option for option in options}
    chosen: dict[int, FastOption] = {}
    rest = iter(args)
    for arg in rest:
        option = by_word.get(arg.upper())
        if option is None or chosen.setdefault(option.group, option) is not option:
            return None
        if option.value:
            value = next(rest, None)
            if value is None or not _FITS[option.value[0]](value):
                return None
    return chosen.values()


def checked(fast: Iterable[FastSyntax]) -> tuple[FastSyntax, ...]:
    """Return the commands of a table; raise ValueError if the parser could not use it."""
    commands = tuple(fast)
    if len(commands) > _COMMANDS or sum(len(it.options) for it in commands) > _OPTIONS:
        raise ValueError(f"more than {_COMMANDS} fast-path commands or {_OPTIONS} options")
    if len({command.name for command in commands}) < len(commands):
        raise ValueError("two fast-path commands have the same name")
    for command in commands:
        problem = _problem(command)
        if problem:
            raise ValueError(f"fast-path command {command.name!r}: {problem}")
    return commands


def _problem(command: FastSyntax) -> str:
    kinds = command.kinds
    options = command.options
    if not _NAME.fullmatch(command.name):
        return "not an upper-case name"
    if kinds[:1] != b"k" or kinds.strip(b"kvitobf") or len(kinds) >= FAST_ARGS:
        return f"no arguments {kinds!r}"
    if not 0 <= command.repeats <= len(kinds) or (command.repeats and options):
        return f"{command.repeats} arguments and {len(options)} options cannot repeat"
    if command.open and (command.repeats or options):
        return "nothing can follow an open end"
    if command.form == ReplyShape.RANGE and kinds != b"kii":
        return "a range has a start and an end"
    for option in options:
        if option.word != option.word.upper() or option.value not in (b"", b"v", b"i", b"t"):
            return f"no option {option.word!r} {option.value!r}"
    return ""
