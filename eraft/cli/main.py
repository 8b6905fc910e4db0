"""The console script `eraft`."""

import argparse
import sys
import warnings
from collections.abc import Sequence

import eraft
from eraft.cli import arguments, output
from eraft.errors import ConfigError, EraftError

INTERRUPTED = 130
"""The exit status that shells report after SIGINT."""

TEXT = """
A sharded key-value store with Redis's protocol and etcd's guarantees.

In place of redis-server:    eraft dev
On one machine, to try it:   eraft cluster start --dir DIR
                             redis-cli -c -p PORT
On each server:              eraft up
Node by node:                eraft init, eraft serve, then eraft meta join, eraft meta open
What is going on:            eraft status
How Raft works:              eraft learn

`eraft COMMAND --help` explains each, with examples. Exit status: 0 done, 1 failed,
2 wrong usage or configuration, 130 interrupted.
"""


def build_parser() -> argparse.ArgumentParser:
    # Each module defers its expensive imports until its command runs.
    from eraft.cli import compact, credentials, init, serve, upgrade
    from eraft.cli.benchmark import bench_command
    from eraft.cli.certificates import certs_command
    from eraft.cli.demo import demo_command
    from eraft.cli.dev import dev_command
    from eraft.cli.learn import learn_command
    from eraft.cli.local_cluster import cluster_command
    from eraft.cli.machines import ready_command, up_command
    from eraft.cli.status import status_command
    from eraft.cli.table import meta_operations, recover_groups

    parser = arguments.Parser(
        prog="eraft",
        description=TEXT.strip("\n"),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument(
        "--version", action="version", version=f"eraft {eraft.__version__} ({eraft.IMPL})"
    )
    credentials.add_flags(parser)
    from eraft.cli.backups import backup_command as backups
    from eraft.cli.backups import transfer
    from eraft.cli.machines import machine_command as machines

    commands = parser.add_subparsers(title="commands", metavar="COMMAND", required=True)
    for module in (
        dev_command,
        up_command,
        ready_command,
        machines,
        init,
        serve,
        certs_command,
        cluster_command,
        status_command,
        meta_operations,
        upgrade,
        backups,
        transfer,
        compact,
        recover_groups,
        bench_command,
        demo_command,
        learn_command,
    ):
        module.add_parser(commands)
    return parser


def main(argv: Sequence[str] | None = None) -> int:
    """Run one command and return its exit status."""
    warnings.formatwarning = _plain_warning
    with output.unread_messages():
        try:
            status = _run(argv)
        except SystemExit as end:  # argparse, after help or wrong usage
            status = int(end.code or 0)
        return output.finish(status)


def _plain_warning(message: Warning | str, *_: object, **__: object) -> str:
    """Format a warning without its source location."""
    return f"eraft: {message}\n"


def _run_command(argv: Sequence[str] | None) -> int:
    """Import and run a command. If an import fails for a dependency, say what to install."""
    try:
        from eraft.cli import credentials

        args = build_parser().parse_args(argv)
        credentials.take(args)
        run: arguments.Run = args.run
        return run(args)
    except ImportError:
        from eraft.net.process import dependencies

        dependencies.check()
        raise


def _run(argv: Sequence[str] | None) -> int:
    try:
        return _run_command(argv)
    except BrokenPipeError:
        return 1  # the reader has closed the pipe, as in `eraft meta query | head -1`
    except ConfigError as error:
        print(f"eraft: {error}", file=sys.stderr)
        return 2
    except (EraftError, OSError) as error:
        print(f"eraft: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt as interrupt:
        print("; ".join(["eraft: interrupted", *interrupt.args]), file=sys.stderr)
        return INTERRUPTED
