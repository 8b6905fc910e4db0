"""`eraft export` and `eraft import`: keys to and from files, and from other databases."""

from __future__ import annotations

import argparse
import contextlib
import hashlib
import os
import secrets
import stat
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO
from urllib.parse import urlsplit

from eraft.cli import admin, output, progress_line
from eraft.cli.arguments import CommandFailed, Commands, add_command, interruptible, positive
from eraft.cli.backups import (
    archive,
    clock_offsets,
    collection_pieces,
    command_reader,
    group_copies,
    redis_import,
    restoring,
)
from eraft.cli.backups.command_sender import CommandSender
from eraft.cli.backups.meter import Meter
from eraft.cli.backups.redis_commands import Exporter
from eraft.cli.credentials import mine
from eraft.cli.files import text_files
from eraft.cli.files.replacing import replaced
from eraft.cli.nodes import Nodes, add_nodes, all_nodes
from eraft.errors import ConfigError, EraftError, ProtocolError
from eraft.metaserver.users import Accounts

EXPORT_TEXT = """
Writes all keys as commands, for `eraft import FILE` into any cluster, or for any Redis from
6.2 on (7.0 for streams): redis-cli --pipe < FILE. Each group's keys are as of one moment.
With - the commands go to standard output. Until all keys are there, a file of that name
stays as it was.
"""
EXPORT_EXAMPLES = """
  eraft export keys.resp --node 10.0.0.1:26379
  eraft export - --node 10.0.0.1:26379 | eraft import - --node 10.1.0.1:26379
"""
IMPORT_TEXT = """
Loads a file that `eraft export` has written, or standard input with -. Keys of the same name
get the value in the file, and others stay. After an error the command can be repeated.

Or copies all keys, with their times to live, from a running Redis, Valkey or Redis
Cluster (redis://[user:password@]host:port[/database], or rediss:// for TLS). It goes over
the keys once, and over large ones in parts: what is written there meanwhile may be missed,
as may elements of a list that shrinks. What stays behind is named, with exit status 1: types
of modules, functions, and other databases unless the address names one.
"""
IMPORT_EXAMPLES = """
  eraft import keys.resp --node 10.0.0.1:26379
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
    bring = add_command(
        commands,
        "import",
        run_import,
        "load an export, or copy the keys of a running Redis",
        IMPORT_TEXT,
        IMPORT_EXAMPLES,
    )
    bring.usage = (
        "eraft import [-h] (FILE | - | redis://HOST:PORT) (--node HOST:ADMINPORT | --dir DIR)"
    )
    bring.add_argument("source", metavar="redis://HOST:PORT", help="or FILE, or -")
    for operation in (export, bring):
        add_nodes(operation)


def run_export(args: argparse.Namespace) -> int:
    nodes = all_nodes(args)
    meter = Meter("export", bytes_per_s=args.bytes_per_s)
    to_stdout = output.is_stdout(args.file)
    if to_stdout:
        try:
            # With PYTHONUNBUFFERED, sys.stdout.buffer would write only a part of large data.
            with open(1, "wb", closefd=False) as file:
                keys = _export(nodes, file, meter)
        except OSError as error:
            return output.lost(error) or 1
    else:
        try:
            with interruptible(), replaced(Path(args.file), 0o600) as file:
                keys = _export(nodes, file, meter)
        except OSError as error:
            raise ConfigError(f"{args.file}: {error.strerror}") from error
    progress_line.clear()
    print(f"{keys} keys, {meter.rate()}", file=sys.stderr if to_stdout else sys.stdout)
    return 0


def _export(nodes: Nodes, file: BinaryIO, meter: Meter) -> int:
    """Write the commands of all groups; return the number of keys."""
    exporter = Exporter()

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
    file.write(command_reader.END_MARK)
    return sum(head["keys"] for head in heads)


def run_import(args: argparse.Namespace) -> int:
    nodes = all_nodes(args)
    with interruptible(), _sender(nodes) as sender, _only_whole_keys(sender):
        if urlsplit(args.source).scheme in redis_import.SCHEMES:
            return _import_from_server(args.source, sender, nodes)
        sender.offsets_ms = clock_offsets.by_bucket(nodes)
        return _import_file(args.source, sender)


@contextlib.contextmanager
def _sender(nodes: Nodes) -> Iterator[CommandSender]:
    """Yield a sender to the client ports.

    A certificate does not authenticate on a client port. An operator who has only a certificate
    gets a temporary user.
    """
    addresses = restoring.client_addresses(nodes)
    with contextlib.closing(CommandSender(addresses)) as sender:
        if mine.user or not sender.wants_login():
            yield sender
            return
    user, password = f"eraft-import-{secrets.token_hex(4)}", secrets.token_hex(32).encode()
    digest = hashlib.sha256(password).hexdigest()
    rules = ["~*", "+set", "+cluster|slots"]
    if archive.format_of(nodes) > 1:  # an earlier release refuses rules for unknown commands
        rules += ("+eraft.fill", "+eraft.once", "+del")
    nodes.ask("META", "SETUSER", user, "reset", "on", f"#{digest}", *rules)
    sender = CommandSender(addresses, user, password)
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


def _import_from_server(source: str, sender: CommandSender, nodes: Nodes) -> int:
    meter = Meter("import")
    keys, left = redis_import.copy(source, sender, meter)
    progress_line.clear()
    print(f"{keys} keys are copied, {meter.rate()}; what was written meanwhile may be missing")
    if left.libraries:
        loaded = Accounts.from_dict(nodes.ask("META", "USERS")).libraries
        codes = {library.code.encode("latin-1") for library in loaded}
        left.libraries = {name: code for name, code in left.libraries.items() if code not in codes}
    if reasons := left.reasons():
        raise CommandFailed("; ".join(reasons))
    return 0


def _import_file(source: str, sender: CommandSender) -> int:
    name, keys, marks = text_files.path(source), 0, command_reader.Marks()
    try:
        with open(0 if name == "-" else name, "rb", closefd=name != "-") as file:
            status = os.fstat(file.fileno())
            meter = Meter("import", status.st_size if stat.S_ISREG(status.st_mode) else 0)
            batches = command_reader.commands(file, name, lambda it: meter.add(len(it)), marks)
            for commands in collection_pieces.assembled(batches, name):
                sender.send(commands)
                keys += collection_pieces.count_keys(commands)
    except FileNotFoundError:
        hint = "; a running Redis is redis://HOST:PORT" if ":" in name else ""
        raise ConfigError(f"{name}: there is no such file{hint}") from None
    except IsADirectoryError:
        raise ConfigError(f"{name} is a directory; for a backup: eraft backup restore") from None
    except OSError as error:
        raise ConfigError(f"{name}: {error.strerror}; {keys} keys are loaded") from error
    except command_reader.Damaged as error:
        raise command_reader.Damaged(f"{error}; {keys} keys are loaded") from error
    except EraftError as error:  # part of the batch may be loaded
        raise CommandFailed(f"{error}; at least {keys} keys are loaded") from error
    except KeyboardInterrupt:
        raise KeyboardInterrupt(
            f"at least {keys} keys are loaded; the command can be repeated"
        ) from None
    progress_line.clear()
    if not (marks.seen or keys):
        raise ConfigError(f"{name} is empty: even an export without keys has two marks")
    if not marks.seen:
        warning = "has no end mark, as exports before eraft 0.4.0: it may be cut off"
        print(f"eraft: {name} {warning}", file=sys.stderr)
    print(f"{keys} keys are loaded, {meter.rate()}")
    return 0
