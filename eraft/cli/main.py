"""The console script `eraft`: the table of commands, and the exit status of each error.

Each command has a module with an `add_parser`, which sets the function that runs it. Only the
module of the given command is imported, so that the script starts quickly.
"""

from __future__ import annotations

import argparse
import sys
import warnings
from collections.abc import Iterator, Sequence
from importlib import import_module
from typing import Any, Final

import eraft
from eraft.cli import arguments, imports, output
from eraft.errors import ConfigError, EraftError
from eraft.tools import process_title

INTERRUPTED = 130
"""The exit status that shells report after SIGINT."""

_INT_DIGITS: Final = 4300
"""The max length of a text that `int` converts. The environment must not change it: a command has
to raise on all replicas or on none."""

_VERSION: Final = "--version"

TEXT = """
eraft is the Redis that never loses a job: a sharded, replicated, linearizable
key-value store in Python and Cython.

To try it, start three nodes on this machine:

  eraft cluster start --dir ./try

Each node looks like one whole Redis, as Celery, RQ and Sidekiq expect. With
--mode cluster, a new cluster looks like a Redis Cluster instead. You cannot
change the mode later.
"""
EPILOG = """
Run `eraft COMMAND --help` for details and examples. The exit status is 0 on
success, 1 on failure, 2 for wrong usage or configuration, and 130 after an
interruption.
"""

GROUPS: Final = {
    "Try eraft": {
        "cluster": "local_cluster.cluster_command",
        "dev": "dev.dev_command",
        "redis-server": "dev.dev_command",
        "valkey-server": "dev.dev_command",
        "demo": "demo_command",
        "bench": "bench_command",
        "learn": "learn_command",
    },
    "Move from Redis": {
        "check-redis": "check_redis_command",
        "import": "import_command",
        "celery-file": "celery_file",
        "sidekiq-fetch": "sidekiq_fetch",
    },
    "Deploy a cluster": {
        "up": "machines.up_command",
        "certs": "certs_command",
        "deploy-file": "deploy_file",
    },
    "Watch a cluster": {
        "status": "status.status_command",
        "queues": "queues.queues_command",
        "ready": "machines.ready_command",
    },
    "Maintain a cluster": {
        "machine": "machines.machine_command",
        "upgrade": "upgrade",
        "compact": "compact",
    },
    "Back up and recover": {
        "backup": "backup.backup_command",
        "archive": "archive.archive_command",
        "export": "backup.export_command",
        "recover": "table.recover_groups",
    },
    "Manage nodes and groups by hand": {
        "init": "init",
        "serve": "serve",
        "meta": "table.meta_operations",
        "log": "log_command",
    },
}
"""The commands under their headings in the help, each with the module that has its `add_parser`."""

MODULES: Final = {name: module for group in GROUPS.values() for name, module in group.items()}


class _CommandParser(arguments.Parser):
    """The parser of a command, which may take another program's flags too.

    Such a command sets the default `split_words`. That function separates the words for argparse
    from the other program's flags, which the command then finds in `args.foreign`.
    """

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> tuple[Any, list[str]]:
        if split_words := self.get_default("split_words"):
            args, foreign = split_words(args)
            self.set_defaults(foreign=foreign)
        return super().parse_known_args(args, namespace)


def build_parser(first_word: str = "") -> argparse.ArgumentParser:
    """Return the parser of the command with this name, or else that of all commands.

    To import them all takes longer than most commands do. `--version` needs none.
    """
    from eraft.cli.flags import login_flags

    parser = arguments.Parser(
        prog="eraft",
        usage="%(prog)s [-h] [--version] [login flags] COMMAND ...",
        epilog=EPILOG.strip("\n"),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument(
        _VERSION, action="version", version=f"eraft {eraft.__version__} ({eraft.IMPL})"
    )
    login_flags.add_flags(parser)
    # argparse can only show the commands as one list, so the description shows them instead.
    commands = parser.add_subparsers(
        prog="eraft",
        metavar="COMMAND",
        help=argparse.SUPPRESS,
        required=True,
        parser_class=_CommandParser,
    )
    modules = [MODULES[first_word]] if first_word in MODULES else dict.fromkeys(MODULES.values())
    for module in () if first_word == _VERSION else modules:
        import_module(f"eraft.cli.{module}").add_parser(commands)
    parser.description = "\n".join([TEXT.strip("\n"), *_grouped(commands)])
    return parser


def _grouped(commands: argparse._SubParsersAction[_CommandParser]) -> Iterator[str]:
    """Yield the lines of the help that list the commands under their headings."""
    summaries = {it.dest: it.help for it in commands._choices_actions}
    width = max(map(len, MODULES))
    for heading, group in GROUPS.items():
        yield f"\n{heading}:"
        yield from (f"  {it:<{width}}  {summaries[it]}" for it in group if it in summaries)


def main(argv: Sequence[str] | None = None) -> int:
    """Run one command and return its exit status."""
    if argv is None:
        process_title.hide_passwords()
    warnings.formatwarning = _plain_warning
    sys.set_int_max_str_digits(_INT_DIGITS)
    with output.unread_messages():
        try:
            status = _run(sys.argv[1:] if argv is None else argv)
        except SystemExit as end:  # argparse, after help or wrong usage
            status = int(end.code or 0)
        return output.finish(status)


def _plain_warning(message: Warning | str, *_: object, **__: object) -> str:
    """Format a warning without its source location."""
    return f"eraft: {message}\n"


def _run_command(argv: Sequence[str]) -> int:
    """Import and run a command. If an import fails for a dependency, say what to install."""
    try:
        from eraft.cli.flags import login_flags
        from eraft.tools.settings import environment

        environment.check_names()
        # In eraft's container image, as in that of Redis, the word `redis-server` may be left out.
        if login_flags.word_after_flags(argv) not in (_VERSION, *MODULES):
            from eraft.tools.dev import image

            argv = image.with_command(argv)
        with imports.uncollected():
            args = build_parser(login_flags.word_after_flags(argv)).parse_args(argv)
        login_flags.take(args)
        run: arguments.Run = args.run
        return run(args)
    except ImportError:
        from eraft.net.process import dependencies

        dependencies.check()
        raise


def _run(argv: Sequence[str]) -> int:
    try:
        return _run_command(argv)
    except BrokenPipeError:
        return 1  # the reader has closed the pipe, as in `eraft meta query | head -1`
    except (EraftError, OSError) as error:
        print(f"eraft: {error}", file=sys.stderr)
        return 2 if isinstance(error, ConfigError) else 1
    except KeyboardInterrupt as interrupt:
        print("; ".join(["eraft: interrupted", *interrupt.args]), file=sys.stderr)
        return INTERRUPTED
