"""The arguments of a command as COMMAND DOCS describes them, parsed from its line of syntax.

Each command is declared with a line such as `AUTH [username] password`. This module turns the line
into Redis's tree of arguments, keywords (*tokens*), blocks and choices. `introspect.py` calls it,
and redis-cli shows the result as hints while a command is typed.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Final, NamedTuple

from eraft._impl import resp
from eraft.shardkv.command_table.grammar import split
from eraft.shardkv.command_table.key_positions import names_key
from eraft.shardkv.command_table.times import UNITS

_TYPES: Final = {
    **dict.fromkeys(("", "text", "operation"), "string"),
    **dict.fromkeys(("float", "number"), "double"),
    "pattern": "pattern",
}
"""Redis's types by eraft's kinds of arguments. All others are integers within some bounds."""
_CHOICES: Final = {
    "nx": "condition",
    "seconds": "expiration",
    "byte": "index_unit",
    "flush": "policy",
}
"""The name of a choice, by the name of its first alternative. Any other choice is simply named
after its first alternative.
"""
_SYMBOLS: Final = {"=": "exact", "~": "approximate", "*": "automatic", "$": "last"}
"""The names of the keywords that are no words."""


class Argument(NamedTuple):
    """An argument, a keyword, or a block of them."""

    name: str
    type: str
    token: str = ""
    """The keyword before its value, or the keyword that it is."""
    flags: tuple[str, ...] = ()
    parts: tuple[Argument, ...] = ()

    @property
    def reply(self) -> dict[bytes, Any]:
        """The fields that it has in the reply."""
        fields: dict[bytes, Any] = {b"name": self.name.encode(), b"type": self.type.encode()}
        if self.type == "key":
            fields[b"key_spec_index"] = 0
        if self.token:
            fields[b"token"] = self.token.encode()
        if self.flags:
            fields[b"flags"] = [resp.Simple(flag.encode()) for flag in self.flags]
        if self.parts:
            fields[b"arguments"] = [part.reply for part in self.parts]
        return fields


def arguments(line: str, skipped: int, key_specs: int) -> list[dict[bytes, Any]]:
    """Return the arguments in a line of syntax, whose first `skipped` words are the name.

    `key_specs` is the number of key specifications in COMMAND INFO. If there are two, the second
    one covers all keys but the first.
    """
    found = [argument.reply for argument in _sequence(split(line)[skipped:])]
    for key in [argument for argument in found if b"key_spec_index" in argument][1:]:
        key[b"key_spec_index"] = key_specs - 1
    return found


def _sequence(words: Iterable[str]) -> tuple[Argument, ...]:
    """Parse the words of a line of syntax. A part in brackets counts as one word.

    A keyword takes all the words behind it as its value, so its recursive call uses up `rest`.
    """
    found: list[Argument] = []
    rest = iter(words)
    for word in rest:
        if _is_keyword(word):
            found.append(_behind(word, _sequence(rest)))
        elif word.endswith("...]") and word[1].isupper():
            # The brackets begin with a keyword: they hold an option that may be repeated.
            found.append(_flagged(_flagged(_choice(word[:-5] + "]"), "multiple"), "optional"))
        elif word.endswith("...]"):  # the words in the brackets repeat the previous arguments
            count = len(split(word[1:-1])) - 1
            found[-count:] = [_flagged(_together(found[-count:]), "multiple")]
        elif word == "...":
            found[-1:] = [_flagged(it, "multiple") for it in found[-1:]]
        elif word[0] == "[":
            found.append(_flagged(_choice(word), "optional"))
        else:
            found.append(_choice(word) if word[0] == "<" else _value(word))
    return tuple(found)


def _flagged(argument: Argument, flag: str) -> Argument:
    return argument._replace(flags=(flag, *argument.flags))


def _together(parts: Sequence[Argument]) -> Argument:
    """Return several arguments as one block, and a single one as it is."""
    if len(parts) == 1:
        return parts[0]
    return Argument("_".join(part.name for part in parts), "block", parts=tuple(parts))


def _choice(text: str) -> Argument:
    """Return the contents of these brackets: one argument, or alternatives between bars."""
    found = tuple(map(_alternative, split(text[1:-1], "|")))
    if len(found) == 1:
        return found[0]
    return Argument(_CHOICES.get(found[0].name, found[0].name), "oneof", parts=found)


def _alternative(text: str) -> Argument:
    return _together(_sequence(split(text)))


def _is_keyword(word: str) -> bool:
    return word in _SYMBOLS or (word[0].isupper() and word.isupper())


def _behind(keyword: str, parts: tuple[Argument, ...]) -> Argument:
    """Return a keyword with the arguments that follow it."""
    if not parts:
        return Argument(_SYMBOLS.get(keyword, keyword.lower()), "pure-token", keyword)
    value = _together(parts)
    # An argument has room for one keyword. If the value has its own, a block wraps it.
    if value.token:
        value = Argument(keyword.lower(), "block", parts=parts)
    return value._replace(token=keyword)


def _value(word: str) -> Argument:
    """Return the argument for a word `name` or `name:kind`. `UNITS` has the names of times."""
    name, _, kind = word.partition(":")
    if name in UNITS:
        return Argument(name, "integer" if UNITS[name].relative else "unix-time")
    is_key = names_key(name) and not kind
    return Argument(name, "key" if is_key else _TYPES.get(kind, "integer"))
