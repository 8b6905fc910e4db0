"""The flags of `eraft dev`, and of its aliases `eraft redis-server` and `eraft valkey-server`."""

from __future__ import annotations

import argparse
from functools import partial
from typing import Final

from eraft import IMPL, __version__
from eraft.cli import imports
from eraft.cli.arguments import Commands, add_command, add_json, add_path, positive, whole
from eraft.cli.dev import command_line, planning
from eraft.cli.flags import setting_flags
from eraft.errors import ConfigError
from eraft.node.options import SETTINGS
from eraft.tools.dev import image, process_setup
from eraft.tools.failures import interruptible
from eraft.tools.settings import node_settings
from eraft.tools.supervisor.machines.up_settings import PORT

TEXT = """
Runs one node in the foreground, in standalone mode. Any Redis client on this machine can
use it like a single Redis. The port opens once the node is ready. Ctrl-C or SIGTERM stops
the node and deletes its data, unless you give --dir, --appendonly yes, --save or a redis.conf.
With a redis.conf, the node keeps its data whenever Redis would.

You can also pass the flags of redis-server, such as --requirepass, --bind, --unixsocket
and --loglevel. If eraft ignores a directive, it prints why. If it refuses
one, it tells you what to use instead. If --dir contains a dump.rdb or an append-only file,
the node loads it once and never changes it. See docs/start/development.md for details.

The command prints the node's admin address. Pass it as --node to `eraft status` and
`eraft import`. The admin port is the client port plus 20000, if that port is free and
below 32768.
"""
EXAMPLES = """
  eraft dev                            serve redis://127.0.0.1:6379
  eraft dev --dir ./data --port 6380   keep the data between runs
  eraft dev --port 0 --json            pick a free port, and print the addresses as JSON
  eraft dev redis.conf --requirepass secret --http 127.0.0.1:8379
"""
ALIAS_TEXT = """
Runs `eraft dev` with the defaults of Redis. The node listens on all addresses, in protected
mode, and keeps its data in ./eraft-data. To discard the data on exit, give --save "" and
leave out --appendonly yes.
"""
ALIAS_EXAMPLES = """
  eraft {name} --appendonly yes --requirepass secret
  eraft {name} /etc/redis/redis.conf --daemonize no
"""

_MAX_PORT: Final = 65535
_NODE_FLAGS: Final = [
    node_settings.flag(f"no_{name}" if it.default is True else name).removeprefix("--")
    for name, it in SETTINGS.items()
    if name not in planning.WITHOUT
]
_OWN_FLAGS: Final = ("help", "version", "port", "dir", "json", "parent", "config", *_NODE_FLAGS)


def add_parser(commands: Commands) -> None:
    parser = add_command(commands, "dev", run, "run a single node for development", TEXT, EXAMPLES)
    _add_flags(parser, "0 picks a free port, or opens none with --unixsocket", as_redis=False)
    for name in ("redis-server", "valkey-server"):
        summary = "run `eraft dev` with the defaults of Redis"
        examples = ALIAS_EXAMPLES.format(name=name)
        parser = add_command(commands, name, run, summary, ALIAS_TEXT, examples)
        _add_flags(parser, "0 opens none", as_redis=True)


def _add_flags(parser: argparse.ArgumentParser, port_zero: str, *, as_redis: bool) -> None:
    parser.usage = "%(prog)s [redis.conf | -] [--DIRECTIVE VALUE ...] [options]"
    # The parser of `cli/main.py` calls `split_words` to take Redis's directives out first.
    parser.set_defaults(as_redis=as_redis, split_words=partial(command_line.split, own=_OWN_FLAGS))
    add = parser.add_argument
    add_path(
        parser,
        "file",
        "redis.conf",
        "a Redis configuration file, or - for standard input",
        nargs="?",
    )
    add(
        "--port",
        type=lambda text: whole(text, f"a port from 0 to {_MAX_PORT}", maximum=_MAX_PORT),
        metavar="P",
        help=f"the client port; {port_zero} (default {PORT})",
    )
    add_path(parser, "--dir", "DIR", "keep the data in this directory")
    add_json(parser)
    add("-v", "--version", action="version", version=f"eraft {__version__} ({IMPL})")
    add(
        "--parent",
        type=positive,
        metavar="PID",
        help="exit when the parent process, which has this PID, ends",
    )
    add_path(parser, "--config", "FILE.toml", "read eraft's own settings from this file")
    setting_flags.add_flags(parser, without=tuple(planning.WITHOUT))


def run(args: argparse.Namespace) -> int:
    from eraft.net.process import dependencies

    if args.dir == "":
        raise ConfigError("--dir is empty: name a directory, or leave the flag out")
    if args.as_redis:
        image.enter_redis_directory()
    planned = planning.make(args)
    dependencies.check()
    for line in planned.remarks:
        process_setup.say(line)
    # `Daemon` forks. Only the parent has a `child`, and it waits until that child serves.
    daemon = process_setup.Daemon() if planned.is_daemon else None
    if daemon and daemon.child:
        with interruptible():
            return daemon.wait()
    with imports.uncollected(freeze=True):
        from eraft.tools.dev.serving import Start

    return Start(planned, args.json, args.as_redis, args.parent, daemon).run()
