"""The sections of docs/reference/cli.md, from the argument parsers.

Only the declarations are read. The help that argparse formats differs between versions of Python,
and with the width of the terminal.
"""

import argparse
import re
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from eraft.cli.main import GROUPS, MODULES, build_parser
from eraft.node.options import SETTINGS
from eraft.tools.settings.node_settings import flag
from tests.docs import markup
from tests.docs.markup import capitalized, code

Row = tuple[str, str]
"""A flag as it is written, and its meaning."""

_HEADER = ("Flag", "Meaning")
_SHARED_BY = 5
"""A flag that so many commands have with the same help is explained only once."""
_LOGIN_FLAGS = 5
_CODE_OR_MARKUP = re.compile(r"(`[^`]*`)|([*<\[])")


@dataclass(frozen=True)
class Command:
    name: str
    """With all words before it, as in `eraft meta join`."""
    summary: str
    parser: argparse.ArgumentParser

    @property
    def word(self) -> str:
        return self.name.split()[-1]

    def subcommands(self) -> list["Command"]:
        return [
            Command(f"{self.name} {it.dest}", it.help or "", action.choices[it.dest])
            for action in self.parser._actions
            if isinstance(action, argparse._SubParsersAction)
            for it in action._choices_actions
        ]

    def arguments(self) -> list[argparse.Action]:
        """Return the documented arguments and flags, except `--help`."""
        return [
            it
            for it in self.parser._actions
            if not isinstance(it, argparse._SubParsersAction | argparse._HelpAction)
            and it.help != argparse.SUPPRESS
        ]


def parts() -> dict[str, str]:
    root = Command("eraft", "", build_parser())
    by_word = {it.word: it for it in root.subcommands()}
    commands = [by_word[it] for it in MODULES]
    uses = Counter(row for it in commands for row in _operations_by_row(it, _is_own))
    shared = [row for row, count in uses.items() if count >= _SHARED_BY]
    index = [
        (
            "" if position else heading,
            f"[`eraft {word}`](#eraft-{word})",
            _cell(by_word[word].summary),
        )
        for heading, group in GROUPS.items()
        for position, word in enumerate(group)
    ]
    return {
        "index": markup.table(("To", "Command", "Purpose"), index),
        "flags": markup.table(_HEADER, map(_row, root.arguments())),
        "shared": markup.table(_HEADER, shared),
        "commands": "\n\n".join(_sections(commands, shared)),
    }


def _sections(commands: list[Command], shared: list[Row]) -> Iterator[str]:
    first_with: dict[str | None, str] = {}
    for it in commands:
        yield f"## {it.name}"
        first = first_with.setdefault(it.parser.description, it.name)
        yield from _section(it, shared) if first == it.name else [f"Another name of `{first}`."]


def _section(command: Command, shared: list[Row]) -> Iterator[str]:
    """Yield the paragraphs about a command and all of its operations."""
    yield f"{_cell(command.summary)}."
    if operations := command.subcommands():
        rows = [(code(_usage(it, it.word)), _cell(it.summary)) for it in operations]
        yield markup.table(("Operation", "Purpose"), rows)
    elif not all(it.option_strings for it in command.arguments()):
        yield markup.block(_usage(command, command.name))
    used = _operations_by_row(command, _is_own)
    if own := {row: words for row, words in used.items() if row not in shared}:
        if operations:
            rows = [(form, ", ".join(words) or "all", text) for (form, text), words in own.items()]
            yield markup.table(("Flag", "Operations", "Meaning"), rows)
        else:
            yield markup.table(_HEADER, own)
    flags = {code(_flag(row)): words for row, words in used.items() if row in shared}
    if named := _with_operations(flags | _logins(command)):
        yield markup.paragraph(f"[Shared flags](#shared-flags): {named}.")
    for it in (command, *operations):
        yield from _settings(it)


def _operations_by_row(
    command: Command, is_wanted: Callable[[argparse.Action], bool]
) -> dict[Row, list[str]]:
    """Return the arguments of a command, each with its operations: none if all of them take it."""
    found = defaultdict[Row, list[str]](list)
    takers = [it for it in (command, *command.subcommands()) if it.parser.get_default("run")]
    for taker in takers:
        for argument in filter(is_wanted, taker.arguments()):
            found[_row(argument)].append("the command itself" if taker is command else taker.word)
    return {row: words if len(words) < len(takers) else [] for row, words in found.items()}


def _logins(command: Command) -> dict[str, list[str]]:
    """Return the login flags with their operations, as one item if they always come together."""
    used = {code(_flag(row)): it for row, it in _operations_by_row(command, _is_login).items()}
    together = {tuple(it) for it in used.values()}
    if len(used) == _LOGIN_FLAGS and len(together) == 1:
        return {"the login flags": [*together.pop()]}
    return used


def _with_operations(flags: dict[str, list[str]]) -> str:
    """Return a list such as "`--node`, `--dir`; `--json` (list, show)"."""
    by_operations = defaultdict[str, list[str]](list)
    for name, words in flags.items():
        by_operations[f" ({', '.join(words)})" if words else ""].append(name)
    return "; ".join(", ".join(it) + words for words, it in sorted(by_operations.items()))


def _settings(command: Command) -> Iterator[str]:
    if any(map(_is_setting, command.arguments())):
        taken = {it.dest for it in command.arguments()}
        others = ", ".join(code(flag(it)) for it in sorted(SETTINGS.keys() - taken))
        text = f"`{command.name}` takes the [node settings](settings.md) as flags"
        yield markup.paragraph(f"{text}, except {others}." if others else f"{text}.")


def _usage(command: Command, name: str) -> str:
    """Return the name with the positional arguments."""
    if command.parser.usage:
        return re.sub(r"\n +", "\n    ", command.parser.usage % {"prog": name})
    return " ".join([name, *(_form(it) for it in command.arguments() if not it.option_strings)])


def _is_own(action: argparse.Action) -> bool:
    return bool(action.option_strings) and not _is_setting(action) and not _is_login(action)


def _is_login(action: argparse.Action) -> bool:
    return action.dest.startswith("my_")


def _is_setting(action: argparse.Action) -> bool:
    """Whether a flag is a node's setting. `eraft up` gives some of their names other meanings."""
    return action.dest in SETTINGS and _help(action).startswith(SETTINGS[action.dest].text)


def _row(action: argparse.Action) -> Row:
    return code(_form(action)), _cell(_help(action)) + " (required)" * action.required


def _flag(row: Row) -> str:
    return row[0].strip("`").split()[0]


def _form(action: argparse.Action) -> str:
    """Return how an argument is written, as in `--nodes NODE ...`."""
    flags = ", ".join(action.option_strings)
    if action.nargs == 0:
        return flags
    value = str(action.metavar or "|".join(action.choices or ()) or action.dest.upper())
    if "|" in value:
        value = "{" + value.replace("|", ",") + "}"
    forms = {"?": "[{}]", "*": "[{} ...]", "+": "{} ..."}
    return f"{flags} {forms.get(str(action.nargs), '{}').format(value)}".lstrip()


def _help(action: argparse.Action) -> str:
    return (action.help or "") % vars(action)


def _cell(text: str) -> str:
    """A first word such as `eraft` or `ca.crt` is a name, and keeps its case."""
    return _escaped(text if re.match(r"eraft|\w+\.\w", text) else capitalized(text))


def _escaped(text: str) -> str:
    """Keep Markdown from interpreting plain text, except for its code spans."""
    return _CODE_OR_MARKUP.sub(lambda it: it[1] or ("&lt;" if it[2] == "<" else f"\\{it[2]}"), text)
