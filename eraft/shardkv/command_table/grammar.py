"""The grammar of a command's syntax line, as Redis's documentation writes it.

    GETRANGE key start:int end:int
    HSET key field value [field value ...]
    ZADD key [NX|XX] [GT|LT] [CH] [INCR] score:float member [score member ...]
    SINTERCARD numkeys key [key ...] [LIMIT limit:int]
    XREAD [COUNT count:int] STREAMS key [key ...] id [id ...]

The line gives the arity, the keys, the checks before a command is logged, and the arguments of the
function that executes it. A line that breaks one of these rules is refused:

- A word in lower case is an argument, with its kind after a colon. `names_key` tells the keys.
- `<LEFT|RIGHT>` is an argument too. The function checks it.
- `[a b ...]` repeats the arguments before it. The function gets one list, of tuples if there are
  several. A list takes all that the arguments behind it leave, unless `numkeys` counts it.
- Options stand together in brackets, and come in any order. Those between bars exclude each other.
  The function gets each as a keyword argument. If the option has one value, the keyword is the name
  of that value. Otherwise it is the option's own word.
- A keyword such as STREAMS ends the options. Keys may follow options only after such a keyword.
  Several lists may follow it too, and then have the same length.
- Any other brackets end the line and have no keys. The function gets that rest as one list.

Many commands of Redis have a syntax beyond that, or look at their key between two arguments. Their
line is a `RawSyntax`, and their function reads the arguments by itself.

Keys are *movable* if their positions depend on other arguments, as in Redis's COMMAND.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

from eraft._impl import row_codec
from eraft.shardkv.command_table.key_positions import leading_keys, movable_keys, names_key
from eraft.shardkv.command_table.times import UNITS, Time
from eraft.shardkv.errors import (
    NOT_A_FLOAT,
    SYNTAX_ERROR,
    CommandError,
    error,
    parse_int,
    to_int,
    wrong_arity,
)
from eraft.shardkv.types import longdouble

Reader: TypeAlias = Callable[[bytes], Any]
"""Parses an argument; raises CommandError with Redis's words."""
FindKeys: TypeAlias = Callable[[list[bytes]], list[bytes]]
"""Returns the keys of a command, at least one."""
Values: TypeAlias = tuple[list[Any], dict[str, Any]]
"""The arguments of a command's function, those of options by name."""

TOO_FEW_KEYS: Final = error(b"Number of keys can't be greater than number of args")
_NO_KEYS: Final = error(b"numkeys should be greater than 0")
_CODES: Final = {"int": b"i", "offset": b"o", "bit": b"b", "wanted": b"b", "number": b"f"}
"""For each kind of argument, the letter by which the compiled parser knows it (see `FastSyntax`).
The parser accepts only valid texts for it. The exception is the `number` of blocking commands,
which is stricter than its letter, but the parser admits no blocking command. There are three more
letters: `k` is a key, `t` a time, and `v` any value."""
_WORD: Final = "[A-Z][A-Z0-9_.-]*"
_ARGUMENT: Final = "[a-z][a-z0-9_-]*(:[a-z]+)?"
_OPTION: Final = f"{_WORD}( {_ARGUMENT})*"


def split(text: str, at: str = " ") -> list[str]:
    """Split a syntax line, or a part of it, wherever `at` is in no brackets."""
    parts = [""]
    depth = 0
    for char in text:
        if char in "[<":
            depth += 1
        elif char in "]>":
            depth -= 1
        if char == at and not depth:
            parts.append("")
        else:
            parts[-1] += char
    if depth:
        raise ValueError(f"{text}: brackets do not match")
    return parts


def to_float(text: bytes) -> longdouble.Number:
    """Return a number as Redis reads it."""
    number = longdouble.parse(text)
    if number is None:
        raise CommandError(NOT_A_FLOAT)
    return number


KINDS: Final[Mapping[str, Reader]] = {"int": to_int, "float": to_float, "text": bytes}
"""The kinds of arguments that any command may have; a command group can add its own."""


class Argument(NamedTuple):
    """A value that a client gives."""

    name: str
    read: Reader | None
    """None for an argument that is taken as it is."""
    code: bytes
    """The argument's kind as `FastSyntax` has it, empty if only `read` can check it."""

    @property
    def is_key(self) -> bool:
        """Whether it names a key."""
        return self.code == b"k"


class Option(NamedTuple):
    """An optional word, perhaps with values."""

    word: bytes
    group: int
    """At most one option of a group can be given."""
    keyword: str
    """The name under which the function gets it."""
    values: tuple[Argument, ...]


class _List(NamedTuple):
    """Arguments that repeat. Only the first of them can be a key."""

    arguments: list[Argument]
    counted: bool
    """Whether `numkeys` comes first."""


class _Options(NamedTuple):
    """The position of the options in a line."""

    end: bytes = b""
    """The keyword behind them, if there is one."""


class Syntax:
    """The syntax of one command."""

    def __init__(self, line: str, kinds: Mapping[str, Reader], parsed: bool = True) -> None:
        """Read a line; `kinds` are the kinds of arguments that it may have beside `KINDS`.

        With `parsed` False, the line gives only name and arity: the command reads its arguments.

        Raises:
            ValueError: the line breaks a rule of the grammar.
        """
        self.line = line = line.replace(" | ", "|")
        self._kinds = {**KINDS, **kinds}
        tokens = split(line)
        self.skipped = 2 if tokens[1:] and re.fullmatch(_WORD, tokens[1]) else 1
        """How many leading arguments form the name: 2 for a subcommand, otherwise 1."""
        self.name = "|".join(tokens[: self.skipped]).encode()
        """In upper case; a subcommand's is `CONTAINER|SUBCOMMAND`."""
        required = sum(token[0] not in "[." for token in tokens)
        self.arity = required if required == len(tokens) else -required
        """The exact number of arguments, name included; negative: at least that many."""
        self.arguments: list[Argument] = []
        """The required arguments, each once."""
        self.options: dict[bytes, Option] = {}
        self.options_at = required
        """No option comes before this index."""
        self.open = False
        """Whether the line ends with other brackets. The function gets that rest as a list."""
        self._parts: list[Argument | _List | _Options] = []
        for index in range(self.skipped, len(tokens) if parsed else 0):
            self._add(tokens, index)
        self._check_order()
        last = self._parts[-1] if self._parts else None
        self.repeated = len(last.arguments) if isinstance(last, _List) else 0
        """The number of arguments at the end of the line that may repeat together."""
        self.regular = all(isinstance(part, Argument) for part in self._parts[:-1]) and not (
            (isinstance(last, _List) and last.counted) or (isinstance(last, _Options) and last.end)
        )
        """Whether each required argument has a fixed index: a list or options come only last."""
        self.has_keys = any(argument.is_key for argument in self.arguments)
        self.key_range = self._key_range()
        """First key, last key and step, as COMMAND gives them. All 0 if the first key is
        movable."""
        self.movable_keys = tuple(movable_keys(tokens, self.skipped))

    # Reading the line

    def _require(self, condition: object, problem: str) -> None:
        if not condition:
            raise ValueError(f"{self.line}: {problem}")

    def _add(self, tokens: list[str], index: int) -> None:
        """Add one token: an argument, the keyword after options, a repetition, or options.

        Any other token is the rest in brackets that ends the line.
        """
        token = tokens[index]
        parts = self._parts
        self._require(not self.open, f"{token} follows arguments that may be missing")
        if re.fullmatch(rf"{_ARGUMENT}|<{_WORD}(\|{_WORD})+>", token):
            self.arguments.append(self._argument(token))
            parts.append(self.arguments[-1])
        elif re.fullmatch(_WORD, token) and parts[-1:] == [_Options()]:
            parts[-1] = _Options(token.encode())
        elif re.fullmatch(rf"\[({_ARGUMENT} )+\.\.\.\]", token):
            names = [it.partition(":")[0] for it in token[1:].split()[:-1]]
            before = [it.partition(":")[0] for it in tokens[:index]]
            self._require(before[-len(names) :] == names, f"{token} repeats nothing")
            repeated = self.arguments[-len(names) :]
            self._require(not any(it.is_key for it in repeated[1:]), f"{token} has a later key")
            counted = before[-len(names) - 1] == "numkeys"
            replaced = len(names) + 1 if counted else len(names)  # the list includes `numkeys`
            parts[-replaced:] = [_List(repeated, counted)]
        elif re.fullmatch(rf"\[{_OPTION}(\|{_OPTION})*\]", token):
            if parts[-1:] != [_Options()]:
                self._require(not self.options, "the options do not stand together")
                self.options_at = self.skipped + len(self.arguments)
                parts.append(_Options())
            for choice in token[1:-1].split("|"):
                self._add_option(choice.split(), index)
        else:
            self.open = True
            fixed = all(isinstance(part, Argument) for part in parts)
            keys = any(map(names_key, re.findall(r"[\w-]+", token)))
            self._require(token[0] == "[" and fixed and not keys, f"cannot read {token}")

    def _argument(self, text: str) -> Argument:
        """Return the argument for `name:kind`. The kinds of times are in `Time.reader`."""
        name, _, kind = text.partition(":")
        if (
            name in UNITS
            and kind in ("", "any", "late")
            and any(it.is_key for it in self.arguments)
        ):
            command = self.name.split(b"|")[-1].lower()  # a time behind a key is its expiry time
            return Argument("time", Time.reader(UNITS[name], command, kind), b"t")
        if not kind:
            return Argument(name, None, b"k" if names_key(name) else b"v")
        self._require(kind in self._kinds, f"{text} is of an unknown kind")
        return Argument(name, self._kinds[kind], _CODES.get(kind, b""))

    def _add_option(self, words: list[str], group: int) -> None:
        values = tuple(map(self._argument, words[1:]))
        keyword = values[0].name if len(values) == 1 else words[0].lower()
        self._require(not any(it.is_key for it in values), f"the option {words[0]} has a key")
        taken = any(it.keyword == keyword and it.group != group for it in self.options.values())
        self._require(not taken, f"two options are {keyword!r}")
        self.options[words[0].encode()] = Option(words[0].encode(), group, keyword, values)

    def _check_order(self) -> None:
        """Refuse a line in which the end of a list or of the options is ambiguous."""
        options = None
        unbounded = False
        for part in self._parts:
            if isinstance(part, _Options):
                self._require(not unbounded, "options follow a list without numkeys")
                options = part
                continue
            if options is not None and not options.end:
                self._require(not _is_key(part), "a key follows options without a keyword")
            if isinstance(part, Argument):
                self._require(part.name != "numkeys", "no list follows numkeys")
            else:
                shares = options is not None and options.end and not part.counted
                self._require(not unbounded or shares, "two lists follow no keyword")
                unbounded = not part.counted

    def _key_range(self) -> tuple[int, int, int]:
        """Return first key, last key and step; all 0 if the keys are not at fixed positions."""
        keys = [index for index, part in enumerate(self._parts) if _is_key(part)]
        # The parts with keys have to be adjacent.
        if not keys or keys[-1] - keys[0] >= len(keys):
            return 0, 0, 0
        first = keys[0] + self.skipped
        last = self._parts[keys[-1]]
        fixed = [isinstance(part, Argument) for part in self._parts]
        if all(fixed[: keys[-1] + 1]):
            return first, keys[-1] + self.skipped, 1
        if isinstance(last, _List) and not last.counted and fixed.count(False) == 1:
            step = len(last.arguments)
            if step == 1 or len(keys) == 1:
                # A list of keys has no fixed end, so the last key counts from the end.
                return first, keys[-1] - len(fixed), step
        return 0, 0, 0

    # Reading a command

    def keys(self, args: list[bytes]) -> list[bytes]:
        """Return the keys of a command; CommandError if they are movable and it is malformed."""
        first, last, step = self.key_range
        if first:
            return args[first : last + 1 or None : step]
        if not self.has_keys:
            return []
        keys: list[bytes] = []
        parts = (part for part in self._parts if not isinstance(part, _Options))
        for part, value in zip(parts, self.read(args)[0], strict=False):
            if _is_key(part):
                items = value if isinstance(part, _List) else [value]
                keys += (it[0] if isinstance(it, tuple) else it for it in items)
        return keys

    def read(self, args: list[bytes], prefix: bytes | None = None) -> Values:
        """Return the arguments for the command's function; with `prefix`, keys become row keys.

        Raises:
            CommandError: the command is not well-formed. As in Redis, the leftmost error counts,
                except that the time in an option is checked after all options.
        """
        values: list[Any] = []
        options: dict[str, Any] = {}
        index = self.skipped
        count = len(args)
        for part in self._parts:
            if type(part) is Argument:
                if index == count:
                    raise CommandError(SYNTAX_ERROR)
                value = args[index]
                if part.read is not None:
                    value = part.read(value)
                elif prefix is not None and part.code == b"k":
                    value = row_codec.data_key(prefix, value)
                values.append(value)
                index += 1
            elif type(part) is _List:
                start = index + 1 if part.counted else index
                index = self._end_of(part, args, start)
                values.append(_read_list(part.arguments, args[start:index], prefix))
            elif type(part) is _Options and (index < count or part.end):
                index = self._read_options(part, args, index, options)
        if self.open:
            values.append(args[index:])
        elif index < count:
            raise CommandError(SYNTAX_ERROR)
        return values, options

    def _end_of(self, part: _List, args: list[bytes], start: int) -> int:
        """Return the index behind a list that begins at `start`."""
        width = shared = len(part.arguments)
        left = len(args) - start
        if part.counted:
            count = parse_int(args[start - 1]) if left >= 0 else None
            if count is None or count <= 0:
                raise CommandError(_NO_KEYS)
            if count * width > left:
                raise CommandError(TOO_FEW_KEYS)
            return start + count * width
        # Leave one argument for each later part, and share the rest equally with later lists.
        for later in reversed(self._parts):
            if later is part:
                break
            if isinstance(later, _List):
                shared += len(later.arguments)
            else:
                left -= 1
        if left > 0 and left % shared == 0:
            return start + left // shared * width
        if self.regular:
            raise CommandError(wrong_arity(self.name), self.name)
        raise CommandError(SYNTAX_ERROR)

    def _read_options(
        self, part: _Options, args: list[bytes], index: int, found: dict[str, Any]
    ) -> int:
        """Put the options that begin at `index` into `found`; return the index behind them."""
        given: dict[int, Option] = {}
        count = len(args)
        while index < count and (option := self.options.get(args[index].upper())) is not None:
            start = index + 1
            index = start + len(option.values)
            if index > count or given.setdefault(option.group, option) is not option:
                raise CommandError(SYNTAX_ERROR)
            value: Any = True
            if option.keyword == "time":
                # Keep the text: it is checked only after all options.
                value = args[start]
                read_time = option.values[0].read
            elif option.values:
                (value,) = _read_list(option.values, args[start:index], None)
            found[option.keyword] = value
        if part.end:
            if index == count or args[index].upper() != part.end:
                raise CommandError(SYNTAX_ERROR)
            index += 1
        elif index < count and part is self._parts[-1]:
            raise CommandError(SYNTAX_ERROR)
        if "time" in found and read_time is not None:
            found["time"] = read_time(found["time"])
        return index


class RawSyntax(Syntax):
    """The syntax of a command whose function reads its own arguments.

    The function gets its key, and then all arguments as they were sent. The key is the first
    argument after the name. A command with other keys has `find_keys`, and its function gets the
    list of them. `find_keys` raises CommandError if it cannot tell them.

    The arity follows from the line, where `<A b|C d>` counts as one argument. If that is too few,
    the declaration gives `arity`.
    """

    def __init__(self, line: str, find_keys: FindKeys | None, arity: int = 0) -> None:
        super().__init__(line, {}, parsed=False)
        self.arity = arity or self.arity
        self._find_keys = find_keys
        others = [Argument("argument", None, b"v")] * (abs(self.arity) - self.skipped - 1)
        self.arguments = [Argument("key", None, b"k"), *others]
        self.has_keys = True
        if find_keys is None:
            self.key_range = self.skipped, self.skipped, 1
            # Tell the compiled parser that a variable arity allows any further arguments.
            self.repeated = int(self.arity < 0 and bool(others))
            self.open = self.arity < 0 and not others
        else:
            self.key_range = leading_keys(split(self.line), self.skipped)
            self.regular = False

    def keys(self, args: list[bytes]) -> list[bytes]:
        return [args[self.skipped]] if self._find_keys is None else self._find_keys(args)

    def read(self, args: list[bytes], prefix: bytes | None = None) -> Values:
        keys = self.keys(args)
        if prefix is not None:
            keys = [row_codec.data_key(prefix, key) for key in keys]
        return [keys[0] if self._find_keys is None else keys, args], {}


def _is_key(part: Argument | _List | _Options) -> bool:
    first = part.arguments[0] if isinstance(part, _List) else part
    return isinstance(first, Argument) and first.is_key


def _read_list(
    arguments: Sequence[Argument], texts: list[bytes], prefix: bytes | None
) -> list[Any]:
    """Return the values of repeated arguments, in tuples if several repeat together."""
    columns: list[list[Any]] = []
    for index, argument in enumerate(arguments):
        column: list[Any] = texts[index :: len(arguments)]
        if argument.read is not None:
            column = [argument.read(text) for text in column]
        elif prefix is not None and argument.is_key:
            column = [row_codec.data_key(prefix, key) for key in column]
        columns.append(column)
    return columns[0] if len(columns) == 1 else list(zip(*columns, strict=True))
