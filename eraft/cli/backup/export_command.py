"""`eraft export`: all keys as Redis's commands, or as an RDB file."""

from __future__ import annotations

import argparse
import io
import sys
from functools import partial
from pathlib import Path

from eraft.cli import output
from eraft.cli.arguments import Commands, add_command, add_count, add_switch, add_value
from eraft.cli.flags.cluster_flags import add_nodes, all_nodes
from eraft.errors import ConfigError
from eraft.quoting import counted
from eraft.tools.backup.export import OLDEST, export_commands, export_rdb, is_export, libraries_of
from eraft.tools.backup.rdb_writer import DIALECTS
from eraft.tools.cluster_client.nodes import mode_of
from eraft.tools.failures import interruptible, restated
from eraft.tools.files import text_files
from eraft.tools.files.replacing import replaced
from eraft.tools.terminal import progress_line
from eraft.tools.terminal.progress_bar import ProgressBar

TEXT = """
Writes all keys and functions to FILE as Redis commands. To load them into an eraft cluster of
either mode, run `eraft import FILE`. To load them into Redis 6.2 or later, run
`redis-cli --pipe < FILE`. Streams and functions need Redis 7.0, and hash fields that expire
need Redis 7.4.

With --rdb, the command writes a dump.rdb instead. Valkey and Redis 7.0 or later load this
file when they start.

The export holds a point-in-time snapshot of each group. It replaces an earlier export only
once it is complete. It refuses to overwrite any other file, such as Redis's own dump.rdb,
unless you give --replace.
"""
EXAMPLES = """
  eraft export --rdb dump.rdb --node 10.0.0.1:26379
  eraft export keys.resp --node 10.0.0.1:26379
  eraft export - --node 10.0.0.1:26379 | eraft import - --node 10.1.0.1:26379
"""


def add_parser(commands: Commands) -> None:
    summary = "export all keys as Redis commands or as a dump.rdb"
    parser = add_command(commands, "export", run, summary, TEXT, EXAMPLES)
    summary = "the file to write, or - for standard output"
    add_value(parser, "file", "FILE", text_files.local, summary)
    add_switch(parser, "--rdb", "write an RDB file instead of commands")
    parser.add_argument(
        "--for",
        dest="dialect",
        choices=DIALECTS,
        help="the server that will load the RDB file"
        f" (default {OLDEST}, which cannot expire hash fields)",
    )
    add_count(parser, "--bytes-per-s", "read at most N bytes per second", default=0)
    add_switch(parser, "--without-functions", "export only the keys")
    add_switch(parser, "--replace", "overwrite FILE even if it is not an earlier export")
    add_nodes(parser)


def _refuse_other_file(path: Path) -> None:
    """Raise ConfigError for a file that may be the only copy of other data."""
    with restated(OSError, ConfigError, str(path)):
        if not path.is_file():
            return
        with path.open("rb") as file:
            head = file.read(io.DEFAULT_BUFFER_SIZE)
    if head and not is_export(head):
        raise ConfigError(
            f"{path} exists, and is not an export of eraft: name another file, or add --replace"
        )


def run(args: argparse.Namespace) -> int:
    if args.dialect and not args.rdb:
        raise ConfigError("--for needs --rdb")
    if args.file.endswith(".rdb") and not args.rdb:
        print(f"eraft: {args.file} will not be an RDB file: add --rdb", file=sys.stderr)
    to_stdout = output.is_stdout(args.file)
    if not (to_stdout or args.replace):
        _refuse_other_file(Path(args.file))
    nodes = all_nodes(args)
    # The bar counts the bytes, and so it also enforces the rate limit. The default of 0 means none.
    bar = ProgressBar("export", bytes_per_s=args.bytes_per_s)
    mode = mode_of(nodes)
    libraries = [] if args.without_functions else libraries_of(nodes)
    export = partial(export_rdb, args.dialect) if args.rdb else export_commands
    if to_stdout:
        try:
            # With PYTHONUNBUFFERED, sys.stdout.buffer would write only a part of large data.
            with open(1, "wb", closefd=False) as file:
                keys = export(nodes, mode, libraries, file, bar)
        except OSError as error:
            # `lost` excuses a closed pipe, but an incomplete export must not count as a success.
            return output.lost(error) or 1
    else:
        failing = restated(OSError, ConfigError, args.file)
        with failing, interruptible(), replaced(Path(args.file), 0o600) as file:
            keys = export(nodes, mode, libraries, file, bar)
    progress_line.clear()
    messages = sys.stderr if to_stdout else sys.stdout
    print(f"{counted(keys, 'key')} exported, {bar.rate()}", file=messages)
    return 0
