"""`eraft export` and `eraft import`: keys to and from files, and from other databases."""

from __future__ import annotations

import argparse
import contextlib
import hashlib
import secrets
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import BinaryIO
from urllib.parse import urlsplit

from eraft.cli import admin, output, progress_line
from eraft.cli.arguments import CommandFailed, Commands, add_command, interruptible, positive, whole
from eraft.cli.backups import (
    archive,
    clock_offsets,
    command_reader,
    file_import,
    group_copies,
    redis_import,
    restoring,
)
from eraft.cli.backups.command_sender import CommandSender
from eraft.cli.backups.destination import Destination
from eraft.cli.backups.meter import Meter
from eraft.cli.backups.redis_commands import Exporter, library_command
from eraft.cli.credentials import mine
from eraft.cli.files import text_files
from eraft.cli.files.replacing import replaced
from eraft.cli.nodes import Nodes, add_nodes, all_nodes
from eraft.databases import STANDALONE
from eraft.errors import ConfigError, EraftError, ProtocolError

EXPORT_TEXT = """
Writes all keys and functions as commands, for `eraft import FILE` into a cluster of either
mode, or for any Redis from 6.2 on (7.0 for streams and functions, 7.4 for fields that
expire): redis-cli --pipe < FILE. Each group's keys are as of one moment. With - the commands go to
standard output. Until all keys are there, a file of that name stays as it was.
"""
EXPORT_EXAMPLES = """
  eraft export keys.resp --node 10.0.0.1:26379
  eraft export - --node 10.0.0.1:26379 | eraft import - --node 10.1.0.1:26379
"""
IMPORT_TEXT = """
Brings keys, times to live and functions from one of these sources:

  a dump.rdb of Redis 6 to 8 or Valkey, which is checked before any key is loaded
  a file that `eraft export` has written; - reads either from standard input
  a running Redis, Valkey or Redis Cluster: redis://[user:password@]host:port[/database], or
    rediss:// for TLS. Stop its writers first: what they write meanwhile may be missed

A cluster in standalone mode takes the databases 0 to 15, one in cluster mode database 0.
Keys and libraries of the same name are replaced, and others stay, so the command can be
repeated. What stays behind is named, with exit status 1: other databases, types of modules,
and values beyond eraft's limits.
"""
IMPORT_EXAMPLES = """
  eraft import dump.rdb --node 127.0.0.1:26379          into `eraft dev`
  eraft import dump.rdb --database 20 --into 1 --node 10.0.0.1:26379
  zcat keys.resp.gz | eraft import - --node 10.0.0.1:26379
  eraft import redis://10.0.9.9:6379 --node 10.0.0.1:26379
"""


def add_parser(commands: Commands) -> None:
    """Add both commands."""
    export = add_command(
        commands, "export", run_export, "write all keys as commands", EXPORT_TEXT, EXPORT_EXAMPLES
    )
    export.add_argument("file", type=text_files.local, metavar="FILE")
    export.add_argument(
        "--bytes-per-s", type=positive, default=0, metavar="N", help="read no faster than this"
    )
    export.add_argument("--without-functions", action="store_true", help="only the keys")
    bring = add_command(
        commands,
        "import",
        run_import,
        "load a dump.rdb or an export, or copy a running Redis",
        IMPORT_TEXT,
        IMPORT_EXAMPLES,
    )
    bring.usage = (
        "eraft import [-h] (FILE | - | redis://HOST:PORT) (--node HOST:ADMINPORT | --dir DIR)"
        "\n                    [--database N [--into N]]"
    )
    bring.add_argument("source", metavar="redis://HOST:PORT", help="or FILE, or -")
    bring.add_argument(
        "--database", type=_database, metavar="N", help="only this database of the source"
    )
    bring.add_argument(
        "--into", type=_database, metavar="N", help="the database that gets it (default: the same)"
    )
    for operation in (export, bring):
        add_nodes(operation)


def _database(text: str) -> int:
    return whole(text, "the number of a database")


def run_export(args: argparse.Namespace) -> int:
    nodes = all_nodes(args)
    meter = Meter("export", bytes_per_s=args.bytes_per_s)
    mode, libraries = archive.mode_of(nodes), [] if args.without_functions else _libraries(nodes)
    to_stdout = output.is_stdout(args.file)
    if to_stdout:
        try:
            # With PYTHONUNBUFFERED, sys.stdout.buffer would write only a part of large data.
            with open(1, "wb", closefd=False) as file:
                keys = _export(nodes, mode, libraries, file, meter)
        except OSError as error:
            return output.lost(error) or 1
    else:
        try:
            with interruptible(), replaced(Path(args.file), 0o600) as file:
                keys = _export(nodes, mode, libraries, file, meter)
        except OSError as error:
            raise ConfigError(f"{args.file}: {error.strerror}") from error
    progress_line.clear()
    print(f"{keys} keys, {meter.rate()}", file=sys.stderr if to_stdout else sys.stdout)
    return 0


def _libraries(nodes: Nodes) -> list[bytes]:
    accounts = group_copies.copy_accounts(nodes)
    return [library.code.encode("latin-1") for library in accounts.libraries]


def _export(
    nodes: Nodes, mode: str, libraries: Iterable[bytes], file: BinaryIO, meter: Meter
) -> int:
    """Write the commands of all groups; return the number of keys."""
    exporter = Exporter(mode)

    def write(data: bytes) -> None:
        try:
            file.write(exporter.translate(data))
        except ProtocolError as error:
            raise CommandFailed(f"{error}: take the newer eraft that the cluster has") from error

    with group_copies.moves_held(nodes):
        file.write(command_reader.BEGIN_MARK)
        heads = [
            group_copies.copy_group(nodes, gid, write, meter) for gid in group_copies.leaders(nodes)
        ]
    try:
        archive.check_buckets({head["gid"]: head["buckets"] for head in heads})
    except command_reader.Damaged as error:
        raise CommandFailed(f"buckets have moved meanwhile, so try again: {error}") from error
    file.writelines((exporter.finish(), *map(library_command, libraries), command_reader.END_MARK))
    return sum(head["keys"] for head in heads)


def run_import(args: argparse.Namespace) -> int:
    is_url = urlsplit(args.source).scheme in redis_import.SCHEMES
    server = redis_import.parse(args.source) if is_url else None
    only = server.database if server and server.database is not None else args.database
    if args.database not in (None, only):
        raise ConfigError(f"the URL names database {only}, and --database another one")
    nodes = all_nodes(args)
    mode, addresses = archive.mode_of(nodes), restoring.client_addresses(nodes)
    if server and server.is_among({*addresses, *addresses.values()}):
        # A large collection would be replaced by its first piece before the rest is read.
        raise ConfigError(f"{server.where} is this cluster itself: give the address of the source")
    with interruptible(), _sender(nodes, addresses, mode) as sender, _only_whole_keys(sender):
        destination = Destination(sender, mode, only, args.into)
        destination.is_upgraded = archive.format_of(nodes) == archive.FORMAT
        if server:
            meter = Meter("import")
            destination.on_send = meter.add
            redis_import.copy(server, destination)
            outcome = f"copied, {meter.rate()}; what was written meanwhile may be missing"
        else:
            sender.offsets_ms = clock_offsets.by_bucket(nodes)
            meter = file_import.load(text_files.path(args.source), destination)
            outcome = f"loaded, {meter.rate()}"
    _report(destination, outcome)
    return 0


def _report(destination: Destination, outcome: str) -> None:
    """Print what has arrived; CommandFailed if anything stays behind."""
    progress_line.clear()
    print(f"{destination.keys} keys are {outcome}", flush=True)
    if destination.libraries:
        print(f"{destination.libraries} libraries of functions are loaded", flush=True)
    if lines := destination.left.lines():
        raise CommandFailed("\n  ".join(("not imported:", *lines)))


@contextlib.contextmanager
def _sender(nodes: Nodes, addresses: dict[str, str], mode: str) -> Iterator[CommandSender]:
    """Yield a sender to the client ports.

    A certificate does not authenticate on a client port. An operator who has only a certificate
    gets a temporary user.
    """
    with contextlib.closing(CommandSender(addresses, mode)) as sender:
        if mine.user or not sender.wants_login():
            yield sender
            return
    user, password = f"eraft-import-{secrets.token_hex(4)}", secrets.token_hex(32).encode()
    digest = hashlib.sha256(password).hexdigest()
    rules = ["~*", "+set", "+cluster|slots"]
    if archive.format_of(nodes) > 1:  # an earlier release refuses rules for unknown commands
        rules += ("+eraft.fill", "+eraft.once", "+del", "+function|load", "+config|get")
    if mode == STANDALONE:
        rules.append("+eraft.stored")
    group_copies.ask_metaserver(nodes, "SETUSER", user, "reset", "on", f"#{digest}", *rules)
    sender = CommandSender(addresses, mode, user, password)
    try:
        for where in addresses.values():
            with contextlib.suppress(admin.Unreachable):
                restoring.logged_in(where, user, password).close()
        yield sender
    finally:
        sender.close()
        nodes.ask("META", "DELUSER", user)


@contextlib.contextmanager
def _only_whole_keys(sender: CommandSender) -> Iterator[None]:
    """Remove the collection within which an import fails, and name it in the error."""
    try:
        yield
    except (EraftError, OSError, KeyboardInterrupt) as error:
        if sender.incomplete is None:
            raise
        note = _remove_incomplete(sender, sender.incomplete)
        if isinstance(error, KeyboardInterrupt):
            raise KeyboardInterrupt(*error.args, note) from None
        kind = ConfigError if isinstance(error, ConfigError) else CommandFailed
        raise kind(f"{error}; {note}") from error


def _remove_incomplete(sender: CommandSender, key: bytes) -> str:
    """Try to delete a key; return the outcome in words."""
    name = command_reader.shown(key)
    try:
        sender.remove(key)
    except (EraftError, KeyboardInterrupt) as error:
        why = str(error) or "interrupted"
        return f"the key {name} may be left incomplete, without its time to live: delete it ({why})"
    return f"the key {name} was incomplete, and is removed"
