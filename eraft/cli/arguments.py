"""Argument parsing shared by all commands: help with examples, flags, argument types."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable
from functools import partial
from math import inf
from typing import TYPE_CHECKING, Any, TypeAlias

from eraft.cli import output
from eraft.databases import DATABASES, MODES
from eraft.tools.files import text_files

if TYPE_CHECKING:
    from _typeshed import SupportsWrite

Commands: TypeAlias = "argparse._SubParsersAction[argparse.ArgumentParser]"
Run = Callable[[argparse.Namespace], int]


class _Formatter(argparse.RawDescriptionHelpFormatter):
    """A help formatter that keeps line breaks and has room for long flags."""

    def __init__(self, prog: str) -> None:
        super().__init__(prog, max_help_position=32, width=100)


class _Store(argparse.Action):
    """Stores an argument. The lists of a repeated flag are joined; other values get a warning."""

    _given: tuple[argparse.Namespace, Any] | None = None
    """The namespace and the value of the last call. The same namespace again means a repeated
    flag."""

    def __call__(
        self,
        parser: argparse.ArgumentParser,
        namespace: argparse.Namespace,
        values: Any,
        option_string: str | None = None,
    ) -> None:
        if self._given is not None and self._given[0] is namespace:
            before = self._given[1]
            if self.nargs in ("+", "*"):
                values = before + values
            elif values != before:
                print(f"eraft: {option_string} is repeated: using the last value", file=sys.stderr)
        self._given = namespace, values
        setattr(namespace, self.dest, values)


class Parser(argparse.ArgumentParser):
    """A parser that drops no flag silently.

    Its exit status after a failed write is the same in all Python versions.
    """

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self.register("action", None, _Store)

    def parse_args(self, args: Any = None, namespace: Any = None) -> Any:
        parsed, unknown = self.parse_known_args(args, namespace)
        if unknown:
            from eraft.tools.settings.node_settings import misplaced

            # If an unknown flag names a setting of the whole cluster, `misplaced` advises CONFIG
            # SET.
            advice = (f"{it} {misplaced(it)}" for it in unknown if misplaced(it))
            self.error(next(advice, f"unrecognized arguments: {' '.join(unknown)}"))
        return parsed

    def _print_message(self, message: str, file: SupportsWrite[str] | None = None) -> None:
        try:
            print(message, end="", file=file)
        except OSError as error:
            self.exit(output.lost(error))


def add_command(
    commands: Commands, name: str, run: Run | None, summary: str, text: str = "", examples: str = ""
) -> argparse.ArgumentParser:
    """Add a subcommand. `run` gets the parsed arguments and returns the exit status."""
    parser = commands.add_parser(
        name,
        help=summary,
        description=(text or summary).strip("\n"),
        epilog="examples:\n" + examples.strip("\n") if examples else None,
        formatter_class=_Formatter,
    )
    if run is not None:
        parser.set_defaults(run=run)
    return parser


def add_operations(
    commands: Commands, name: str, summary: str, text: str = "", examples: str = ""
) -> Commands:
    """Add a subcommand that only groups operations, which `add_command` adds to the result."""
    parser = add_command(commands, name, None, summary, text, examples)
    return parser.add_subparsers(title="operations", metavar="OPERATION", required=True)


def add_switch(parser: argparse._ActionsContainer, flag: str, summary: str) -> None:
    """Add a flag that takes no value."""
    parser.add_argument(flag, action="store_true", help=summary)


def add_value(
    parser: argparse._ActionsContainer,
    name: str,
    metavar: str,
    read: Callable[[str], object],
    summary: str,
    **options: Any,
) -> None:
    """Add an argument whose text `read` converts."""
    parser.add_argument(name, type=read, metavar=metavar, help=summary, **options)


def add_path(
    parser: argparse._ActionsContainer, name: str, metavar: str, summary: str, **options: Any
) -> None:
    """Add an argument that names a file or a directory; ~ and $NAME count as in a shell."""
    add_value(parser, name, metavar, text_files.path, summary, **options)


def add_count(parser: argparse._ActionsContainer, flag: str, summary: str, **options: Any) -> None:
    """Add a flag that takes a positive whole number, which its help calls N."""
    add_value(parser, flag, "N", positive, summary, **options)


def add_database(parser: argparse.ArgumentParser, summary: str, flag: str = "--database") -> None:
    number = partial(whole, what=f"a database from 0 to {DATABASES - 1}", maximum=DATABASES - 1)
    add_value(parser, flag, "N", number, summary)


def add_timeout(parser: argparse.ArgumentParser, default_s: float, what: str = "timeout") -> None:
    """Add the flag that limits how long a command waits."""
    summary = f"the {what} in seconds (default {default_s:g})"
    add_value(parser, "--timeout-s", "S", seconds, summary, default=default_s)


def add_json(parser: argparse.ArgumentParser) -> None:
    add_switch(parser, "--json", "print the result as JSON")


def add_mode(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--mode",
        choices=MODES,
        help="whether a new cluster acts as a standalone Redis (default), or as a Redis Cluster",
    )


def whole(text: str, what: str, minimum: int = 0, maximum: float = inf) -> int:
    """Parse an argument that is a whole number; the error says that it is not `what`."""
    if not (text.isascii() and text.isdigit() and minimum <= int(text) <= maximum):
        raise argparse.ArgumentTypeError(f"{text} is not {what}")
    return int(text)


def positive(text: str) -> int:
    return whole(text, "a positive whole number", minimum=1)


def seconds(text: str) -> float:
    number = float(text)
    if not 0 < number <= 86400:
        raise argparse.ArgumentTypeError(f"{text} is not a number of seconds between 0 and 86400")
    return number
