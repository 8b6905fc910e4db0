"""The flags of `eraft dev`, and the node settings that follow from them."""

from __future__ import annotations

import argparse
import logging
from contextlib import nullcontext
from dataclasses import replace
from tempfile import TemporaryDirectory
from typing import Final

import orjson

from eraft import limits
from eraft.cli.arguments import Commands, add_command, add_json, interruptible, whole
from eraft.cli.files import text_files
from eraft.cli.local_cluster.cluster_file import HOST
from eraft.cli.local_cluster.free_ports import PORTS_BELOW, is_free
from eraft.cli.machines import capacity
from eraft.cli.machines.up_settings import OFFSETS, PORT
from eraft.cli.serve import start_logging
from eraft.errors import ConfigError
from eraft.node.options import NodeOptions
from eraft.types import NodeAddress

DEV_SEGMENT_BYTES = 16 * limits.MIB  # of `eraft dev`, whose start waits for the first segment
TEXT = """
Runs one node in the foreground, in standalone mode: any Redis client on this machine
can use it as a single Redis. The port opens when the node serves. Ctrl-C or SIGTERM
stops the node, and removes its data unless --dir is given.

The command prints the admin address, which `eraft status` and `eraft import` take as
--node. Its port is 20000 above that for clients, if that is free and below 32768.
"""
EXAMPLES = """
  eraft dev                            redis://127.0.0.1:6379
  eraft dev --dir ./data --port 6380   the keys stay for the next start
  eraft dev --port 0 --json            for a program: a free port, named in the first line
"""

_MAX_PORT: Final = 65535


def add_parser(commands: Commands) -> None:
    parser = add_command(commands, "dev", run, "one node for development", TEXT, EXAMPLES)
    parser.add_argument(
        "--port",
        type=lambda text: whole(text, f"a port from 0 to {_MAX_PORT}", maximum=_MAX_PORT),
        default=PORT,
        metavar="P",
        help="the port for clients, 0 for a free one (default %(default)s)",
    )
    parser.add_argument(
        "--dir", type=text_files.path, metavar="DIR", help="keep the data in this directory"
    )
    add_json(parser)


def run(args: argparse.Namespace) -> int:
    from eraft.net.process import dependencies

    if args.dir == "":
        raise ConfigError("--dir is empty: name a directory, or leave the flag out")
    if not is_free(args.port):
        raise ConfigError(
            f"port {args.port} is not available: does a Redis or another `eraft dev` run? Stop it,"
            " or give another --port"
        )
    dependencies.check()
    start_logging("text", logging.WARNING)
    from eraft.cli.dev import dev_node

    with (
        interruptible(),
        nullcontext(args.dir) if args.dir else TemporaryDirectory(prefix="eraft-dev-") as path,
    ):
        return dev_node.run(_options(path, args.port), lambda it: _announce(args, path, it))


def _options(path: str, port: int) -> NodeOptions:
    admin = port + OFFSETS["admin"]
    is_usual = port and admin < PORTS_BELOW and is_free(admin)
    options = NodeOptions(
        path,
        client=f"{HOST}:{port}",
        peer=f"{HOST}:0",
        admin=f"{HOST}:{admin if is_usual else 0}",
        # A single voter has no leader to wait for.
        election_ticks=2,
        heartbeat_ticks=1,
        segment_size_bytes=DEV_SEGMENT_BYTES,
    )
    # The caches stay small: the machine is its user's.
    return replace(capacity.with_shares(options), cache_bytes=0)


def _announce(args: argparse.Namespace, path: str, address: NodeAddress) -> None:
    url = f"redis://{address.client}"
    if args.json:
        text = orjson.dumps({"url": url, "admin": address.admin, "dir": path}).decode()
    else:
        data = f"the data stays in {path}" if args.dir else "the data is temporary (see --dir)"
        text = f"eraft serves {url}, admin {address.admin}\nCtrl-C stops it; {data}"
    print(text, flush=True)
