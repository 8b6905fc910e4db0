"""The sections of docs/reference/cli.md, from the argument parsers.

Only the declarations are read. The help that argparse formats differs between versions of Python,
and with the width of the terminal.
"""

import argparse
import re
import textwrap
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from eraft.cli.main import build_parser
from eraft.node.options import SETTINGS
from tests.docs import markup
from tests.docs.markup import capitalized, code

_LAID_OUT = re.compile(r"^\s|   ")
"""Matches in a paragraph of help that has columns or is an indented example."""
_CODE_OR_MARKUP = re.compile(r"(`[^`]*`)|([*<\[])")


@dataclass(frozen=True)
class Command:
    name: str
    """With all words before it, as in `eraft meta join`."""
    summary: str
    parser: argparse.ArgumentParser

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
    return {
        "index": _index(root),
        "flags": _table(root.arguments()),
        "commands": "\n\n".join(part for it in root.subcommands() for part in _section(it)),
    }


def _index(command: Command) -> str:
    rows = [
        (f"[`{it.name}`](#{it.name.replace(' ', '-')})", _cell(it.summary))
        for it in command.subcommands()
    ]
    return markup.table(("Command", "Purpose"), rows)


def _section(command: Command) -> Iterator[str]:
    yield f"{'#' * len(command.name.split())} {command.name}"
    yield markup.block(_usage(command))
    if command.parser.description == command.summary:
        yield f"{_cell(command.summary)}."
    else:
        for text in (command.parser.description or "").split("\n\n"):
            yield markup.block(text) if _LAID_OUT.search(text) else _escaped(text)
    if examples := (command.parser.epilog or "").removeprefix("examples:\n"):
        yield from ("Examples:", markup.block(textwrap.dedent(examples)))
    yield from _arguments(command.arguments())
    if subcommands := command.subcommands():
        yield _index(command)
        for it in subcommands:
            yield from _section(it)


def _usage(command: Command) -> str:
    if command.parser.usage:
        usage = command.parser.usage % {"prog": command.name}
        return re.sub(r"\n +", "\n    ", usage)
    if command.subcommands():
        return f"{command.name} OPERATION ..."
    arguments = command.arguments()
    flags = [it for it in arguments if it.option_strings]
    words = [_form(it) for it in arguments if not it.option_strings]
    words += [_form(it) for it in flags if it.required]
    if not all(it.required for it in flags):
        words.append("[options]")
    return " ".join([command.name, *words])


def _arguments(arguments: list[argparse.Action]) -> Iterator[str]:
    """Yield a table of a command's own arguments, and only the names of the shared ones."""
    settings = [it for it in arguments if _is_setting(it)]
    logins = [it for it in arguments if it.dest.startswith("my_")]
    # The usage has all that is known of a positional argument without help.
    described = [it for it in arguments if it.help or it.option_strings]
    if own := [it for it in described if it not in (*settings, *logins)]:
        yield _table(own)
    for title, shared in (
        ("[Node settings](settings.md)", settings),
        ("[Login flags](#global-flags)", logins),
    ):
        if shared:
            names = ", ".join(code(it.option_strings[-1]) for it in shared)
            yield markup.paragraph(f"{title}: {names}.")


def _is_setting(action: argparse.Action) -> bool:
    """Whether a flag is a node's setting. `eraft up` gives some of their names other meanings."""
    return action.dest in SETTINGS and _help(action).startswith(SETTINGS[action.dest].text)


def _table(arguments: Iterable[argparse.Action]) -> str:
    rows = [(code(_form(it)), _cell(_help(it))) for it in arguments]
    return markup.table(("Argument", "Meaning"), rows)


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
