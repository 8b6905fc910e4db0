"""`eraft export`: all keys as Redis's commands, or as an RDB file."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Iterable
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import BinaryIO

from eraft.cli import output
from eraft.cli.arguments import (
    CommandFailed,
    Commands,
    add_command,
    add_count,
    add_switch,
    interruptible,
)
from eraft.errors import ConfigError, ProtocolError
from eraft.quoting import counted, shown
from eraft.tools.backup import command_reader, group_copies
from eraft.tools.backup import format as backup_format
from eraft.tools.backup.rdb_writer import DIALECTS, RdbWriter
from eraft.tools.backup.redis_commands import Exporter, library_command
from eraft.tools.cluster_client.nodes import Nodes, add_nodes, all_nodes
from eraft.tools.files import text_files
from eraft.tools.files.replacing import replaced
from eraft.tools.terminal import progress_line
from eraft.tools.terminal.progress import Meter

TEXT = """
Writes all keys and functions to FILE as Redis commands. To load them into an eraft cluster of
either mode, run `eraft import FILE`. To load them into Redis 6.2 or later, run
`redis-cli --pipe < FILE`. Streams and functions need Redis 7.0, and hash fields that expire
need Redis 7.4.

With --rdb, the command writes a dump.rdb instead. Valkey and Redis 7.0 or later load this
file when they start.

The export holds a point-in-time snapshot of each group. It replaces an existing file only
once it is complete.
"""
EXAMPLES = """
  eraft export --rdb dump.rdb --node 10.0.0.1:26379
  eraft export keys.resp --node 10.0.0.1:26379
  eraft export - --node 10.0.0.1:26379 | eraft import - --node 10.1.0.1:26379
"""
_OLDEST = "7.0"


def add_parser(commands: Commands) -> None:
    summary = "export all keys as Redis commands or as a dump.rdb"
    parser = add_command(commands, "export", run, summary, TEXT, EXAMPLES)
    parser.add_argument(
        "file",
        type=text_files.local,
        metavar="FILE",
        help="the file to write, or - for standard output",
    )
    add_switch(parser, "--rdb", "write an RDB file instead of commands")
    parser.add_argument(
        "--for",
        dest="dialect",
        choices=DIALECTS,
        help="the server that will load the RDB file"
        f" (default {_OLDEST}, which cannot expire hash fields)",
    )
    add_count(parser, "--bytes-per-s", "read at most N bytes per second", default=0)
    add_switch(parser, "--without-functions", "export only the keys")
    add_nodes(parser)


def run(args: argparse.Namespace) -> int:
    if args.dialect and not args.rdb:
        raise ConfigError("--for needs --rdb")
    if args.file.endswith(".rdb") and not args.rdb:
        print(f"eraft: {args.file} will not be an RDB file: add --rdb", file=sys.stderr)
    nodes = all_nodes(args)
    meter = Meter("export", bytes_per_s=args.bytes_per_s)
    mode, libraries = (
        backup_format.mode_of(nodes),
        [] if args.without_functions else _libraries(nodes),
    )
    export = partial(_export_rdb, args.dialect) if args.rdb else _export
    to_stdout = output.is_stdout(args.file)
    if to_stdout:
        try:
            # With PYTHONUNBUFFERED, sys.stdout.buffer would write only a part of large data.
            with open(1, "wb", closefd=False) as file:
                keys = export(nodes, mode, libraries, file, meter)
        except OSError as error:
            return output.lost(error) or 1
    else:
        try:
            with interruptible(), replaced(Path(args.file), 0o600) as file:
                keys = export(nodes, mode, libraries, file, meter)
        except OSError as error:
            raise ConfigError(f"{args.file}: {error.strerror}") from error
    progress_line.clear()
    messages = sys.stderr if to_stdout else sys.stdout
    print(f"{counted(keys, 'key')} exported, {meter.rate()}", file=messages)
    return 0


def _libraries(nodes: Nodes) -> list[bytes]:
    accounts = group_copies.copy_accounts(nodes)
    return [library.code.encode("latin-1") for library in accounts.libraries]


def _export(
    nodes: Nodes, mode: str, libraries: Iterable[bytes], file: BinaryIO, meter: Meter
) -> int:
    """Write the commands of all groups; return the number of keys."""
    exporter = Exporter(mode)
    file.write(command_reader.BEGIN_MARK)
    keys = _copy_groups(nodes, lambda data: file.write(exporter.translate(data)), meter)
    file.writelines((exporter.finish(), *map(library_command, libraries), command_reader.END_MARK))
    return keys


def _export_rdb(
    dialect: str | None,
    nodes: Nodes,
    mode: str,
    libraries: Iterable[bytes],
    file: BinaryIO,
    meter: Meter,
) -> int:
    """Do the same as `_export`, as an RDB file."""
    with closing(RdbWriter(file, mode, DIALECTS[dialect or _OLDEST])) as writer:
        keys = _copy_groups(nodes, writer.add, meter)
        if writer.ambiguous is not None and dialect is None:
            raise CommandFailed(
                f"the stream {shown(writer.ambiguous)} has a value whose size Redis 7 and later"
                " servers encode differently: name the server with --for"
            )
        writer.finish(libraries)
    return keys


def _copy_groups(nodes: Nodes, write: Callable[[bytes], object], meter: Meter) -> int:
    def write_known(data: bytes) -> None:
        try:
            write(data)
        except ProtocolError as error:
            raise CommandFailed(f"{error}: use the cluster's newer version of eraft") from error

    with group_copies.moves_held(nodes):
        gids = group_copies.leaders(nodes)
        heads = [group_copies.copy_group(nodes, gid, write_known, meter) for gid in gids]
    try:
        backup_format.check_buckets({head["gid"]: head["buckets"] for head in heads})
    except command_reader.Damaged as error:
        raise CommandFailed(f"buckets moved during the export, so try again: {error}") from error
    return sum(head["keys"] for head in heads)
