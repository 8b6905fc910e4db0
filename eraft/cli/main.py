"""The console script `eraft`."""

import argparse
import sys
import warnings
from collections.abc import Sequence
from importlib import import_module
from typing import Any, Final

import eraft
from eraft.cli import arguments, imports, output
from eraft.errors import ConfigError, EraftError

INTERRUPTED = 130
"""The exit status that shells report after SIGINT."""

_INT_DIGITS: Final = 4300
"""The max length of a text that `int` converts. The environment must not change it: a command has
to raise on all replicas or on none."""

_VERSION: Final = "--version"

TEXT = """
eraft is the Redis that never loses a job: a sharded, replicated, linearizable
key-value store in Python and Cython. Clients see one Redis, or a Redis Cluster.

Replace redis-server:        eraft dev, or eraft redis-server
Migrate from Redis:          eraft check-redis, then eraft import
Try a cluster locally:       eraft cluster start --dir DIR
                             redis-cli -c -p PORT
Run benchmarks:              eraft bench; with --compare, against pure Python
Deploy a cluster:            eraft up, on each machine; eraft deploy-file
Set up each node yourself:   eraft init, eraft serve, eraft meta join, eraft meta open
Check a cluster:             eraft status, eraft queues
Undo a mistake:              eraft archive, eraft backup
Learn how Raft works:        eraft learn

Run `eraft COMMAND --help` for details and examples. The exit status is 0 on success,
1 on failure, 2 for wrong usage or configuration, and 130 after an interruption.
"""

MODULES: Final = {
    "dev": "dev.dev_command",
    "redis-server": "dev.dev_command",
    "valkey-server": "dev.dev_command",
    "up": "machines.up_command",
    "ready": "machines.ready_command",
    "machine": "machines.machine_command",
    "deploy-file": "deploy_file",
    "init": "init",
    "serve": "serve",
    "certs": "certs_command",
    "cluster": "local_cluster.cluster_command",
    "status": "status.status_command",
    "queues": "queues.queues_command",
    "celery-file": "celery_file",
    "sidekiq-fetch": "sidekiq_fetch",
    "meta": "table.meta_operations",
    "upgrade": "upgrade",
    "backup": "backup.backup_command",
    "archive": "archive.archive_command",
    "export": "backup.export_command",
    "import": "import_command",
    "check-redis": "check_redis_command",
    "compact": "compact",
    "recover": "table.recover_groups",
    "log": "log_command",
    "bench": "bench_command",
    "demo": "demo_command",
    "learn": "learn_command",
}
"""By command, the module of this package that has its `add_parser`."""


class _CommandParser(arguments.Parser):
    """The parser of a command, which may take another program's flags too.

    Such a command has the default `split_words`, which returns its own words and `foreign`.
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
        description=TEXT.strip("\n"),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument(
        _VERSION, action="version", version=f"eraft {eraft.__version__} ({eraft.IMPL})"
    )
    login_flags.add_flags(parser)
    commands = parser.add_subparsers(
        title="commands", metavar="COMMAND", required=True, parser_class=_CommandParser
    )
    modules = [MODULES[first_word]] if first_word in MODULES else dict.fromkeys(MODULES.values())
    for module in () if first_word == _VERSION else modules:
        import_module(f"eraft.cli.{module}").add_parser(commands)
    return parser


def main(argv: Sequence[str] | None = None) -> int:
    """Run one command and return its exit status."""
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
