"""The flags of `eraft dev`, and of its aliases `eraft redis-server` and `eraft valkey-server`."""

from __future__ import annotations

import argparse
from functools import partial
from typing import Final

from eraft import IMPL, __version__
from eraft.cli import node_settings
from eraft.cli.arguments import Commands, add_command, add_json, interruptible, positive, whole
from eraft.cli.dev import command_line, image, plan, process_setup
from eraft.cli.files import text_files
from eraft.cli.machines.up_settings import PORT
from eraft.errors import ConfigError
from eraft.node.options import SETTINGS

TEXT = """
Runs one node in the foreground, in standalone mode: any Redis client on this machine
can use it as a single Redis. The port opens when the node serves. Ctrl-C or SIGTERM
stops the node, and removes its data unless --dir, --appendonly yes or --save is given.

It takes a redis.conf and the flags of redis-server, such as --requirepass, --bind,
--unixsocket and --loglevel. Each is honoured, or accepted with a line that says why it
needs nothing here, or refused with the way out. A dump.rdb or an append-only file in
--dir is loaded once, and stays as it is. docs/start/development.md has the details.

The command prints the admin address, which `eraft status` and `eraft import` take as
--node. Its port is 20000 above that for clients, if that is free and below 32768.
"""
EXAMPLES = """
  eraft dev                            redis://127.0.0.1:6379
  eraft dev --dir ./data --port 6380   the keys stay for the next start
  eraft dev --port 0 --json            for a program: a free port, named in the first line
  eraft dev redis.conf --requirepass secret --http 127.0.0.1:8379
"""
ALIAS_TEXT = """
`eraft dev` with the defaults of Redis: it listens at all addresses, in protected mode,
and the data stays in ./eraft-data unless --save "" is given without --appendonly yes.
"""
ALIAS_EXAMPLES = """
  eraft {name} --appendonly yes --requirepass secret
  eraft {name} /etc/redis/redis.conf --daemonize no
"""

_MAX_PORT: Final = 65535
_NODE_FLAGS: Final = [
    node_settings.flag(f"no_{name}" if it.default is True else name).removeprefix("--")
    for name, it in SETTINGS.items()
    if name not in plan.WITHOUT
]
_OWN_FLAGS: Final = ("help", "version", "port", "dir", "json", "parent", "config", *_NODE_FLAGS)


def add_parser(commands: Commands) -> None:
    parser = add_command(commands, "dev", run, "one node for development", TEXT, EXAMPLES)
    _add_flags(parser, "0 for a free one, or with --unixsocket for none", as_redis=False)
    for name in ("redis-server", "valkey-server"):
        summary, examples = "`eraft dev` with Redis's defaults", ALIAS_EXAMPLES.format(name=name)
        parser = add_command(commands, name, run, summary, ALIAS_TEXT, examples)
        _add_flags(parser, "0 for none", as_redis=True)


def _add_flags(parser: argparse.ArgumentParser, port_zero: str, *, as_redis: bool) -> None:
    parser.usage = "%(prog)s [redis.conf | -] [--DIRECTIVE VALUE ...] [options]"
    parser.set_defaults(as_redis=as_redis, split_words=partial(command_line.split, own=_OWN_FLAGS))
    add = parser.add_argument
    add("file", nargs="?", type=text_files.path, metavar="redis.conf", help="- for standard input")
    add(
        "--port",
        type=lambda text: whole(text, f"a port from 0 to {_MAX_PORT}", maximum=_MAX_PORT),
        metavar="P",
        help=f"the port for clients, {port_zero} (default {PORT})",
    )
    add("--dir", type=text_files.path, metavar="DIR", help="keep the data in this directory")
    add_json(parser)
    add("-v", "--version", action="version", version=f"eraft {__version__} ({IMPL})")
    add("--parent", type=positive, metavar="PID", help="stop once this is no longer the parent")
    add("--config", type=text_files.path, metavar="FILE.toml", help="eraft's own settings")
    node_settings.add_flags(parser, without=tuple(plan.WITHOUT))


def run(args: argparse.Namespace) -> int:
    from eraft.net.process import dependencies

    if args.dir == "":
        raise ConfigError("--dir is empty: name a directory, or leave the flag out")
    if args.as_redis:
        image.enter_redis_directory()
    planned = plan.make(args)
    dependencies.check()
    for line in planned.remarks:
        process_setup.say(line)
    daemon = process_setup.Daemon() if planned.is_daemon else None
    if daemon and daemon.child:
        with interruptible():
            return daemon.wait()
    from eraft.cli.dev.serving import Start

    return Start(planned, args.json, args.as_redis, args.parent, daemon).run()
