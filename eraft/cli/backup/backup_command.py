"""`eraft backup`: create, verify and restore."""

from __future__ import annotations

import argparse
import sys
import time
from functools import partial
from pathlib import Path

from eraft.cli.arguments import (
    Commands,
    add_command,
    add_count,
    add_operations,
    add_switch,
    add_value,
)
from eraft.cli.backup import readers, restore_command
from eraft.cli.flags.cluster_flags import add_nodes, all_nodes
from eraft.errors import ConfigError
from eraft.quoting import counted
from eraft.tools import times
from eraft.tools.backup import creation, group_copies, retention
from eraft.tools.backup import format as backup_format
from eraft.tools.failures import interruptible
from eraft.tools.files import text_files
from eraft.tools.terminal import progress_line
from eraft.tools.terminal.progress_bar import ProgressBar

TEXT = """
Creates, verifies and restores backups. A backup is a directory with all keys, functions and
users of a cluster. Give - instead of DIR to stream it to standard output or from standard input.

Clients can read and write during a backup, but buckets do not move between groups. The backup
holds a point-in-time snapshot of each group.
"""
EXAMPLES = """
  eraft backup create /backups/monday --node 10.0.0.1:26379
  eraft backup verify /backups/monday
  eraft backup restore /backups/monday --node 10.1.0.1:26379
  eraft backup restore /backups/monday --database 3 --into 9 --node 10.0.0.1:26379
  eraft backup create /backups --keep 7 --node 10.0.0.1:26379
  eraft backup create - --node 10.0.0.1:26379 | aws s3 cp - s3://bucket/monday.tar
  aws s3 cp s3://bucket/monday.tar - | eraft backup restore - --node 10.1.0.1:26379
"""
CREATE_TEXT = """
Reads all keys through the nodes' admin ports, and writes a backup to DIR on this machine.
DIR must be empty or not exist, unless you give --keep. An interrupted backup has no
manifest.json, and cannot be restored.
"""


def add_parser(commands: Commands) -> None:
    inner = add_operations(commands, "backup", "create, verify and restore backups", TEXT, EXAMPLES)
    create = add_command(inner, "create", run_create, "create a backup", CREATE_TEXT)
    add_switch(create, "--without-users", "back up only the keys, without users and functions")
    verify = add_command(
        inner, "verify", run_verify, "check that a backup is complete and undamaged"
    )
    summary = "restore a backup, or one of its databases"
    restore = add_command(inner, "restore", restore_command.run, summary, restore_command.TEXT)
    restore_command.add_flags(restore)
    for operation in (create, verify, restore):
        summary = "the backup's directory, or - to stream it"
        add_value(operation, "directory", "DIR", text_files.local, summary)
    add_count(create, "--bytes-per-s", "read at most N bytes per second", default=0)
    add_count(
        create,
        "--keep",
        "write to a timestamped subdirectory of DIR, then delete all but the newest N backups",
    )
    for operation in (create, restore):
        add_nodes(operation)


def run_create(args: argparse.Namespace) -> int:
    to_stream = args.directory == "-"
    if to_stream and args.keep:
        raise ConfigError("--keep needs a directory")
    if to_stream and sys.stdout.isatty():
        raise ConfigError("cannot write a backup to a terminal: pipe it into a program or a file")
    nodes = all_nodes(args)
    bar = ProgressBar("backup", bytes_per_s=args.bytes_per_s)
    began_ms = times.now_ms()
    directory = Path(args.directory, retention.name(began_ms) if args.keep else "")
    # `copy` takes the function that copies the groups, which differs for a stream and a directory.
    copy = partial(creation.copy_cluster, nodes, began_ms, with_users=not args.without_users)
    with interruptible():
        if to_stream:
            manifest = creation.write_stream(copy, nodes, bar)
        else:
            with backup_format.prepared(directory):
                copied = copy(lambda: group_copies.copy_all(nodes, directory, bar))
                manifest = backup_format.write(directory, *copied)
    # The nodes export the time of the last backup as a metric.
    creation.tell_nodes(nodes, began_ms)
    progress_line.clear()
    name, file = ("standard output", sys.stderr) if to_stream else (directory, sys.stdout)
    keys = counted(manifest.keys, "key")
    groups = counted(len(manifest.parts), "group")
    print(f"{name}: {keys} from {groups}, {bar.rate()}", file=file)
    for old in retention.prune(directory, args.keep) if args.keep else ():
        print(f"deleted the old backup {old}")
    return 0


def run_verify(args: argparse.Namespace) -> int:
    backup = readers.open_backup(args.directory)
    bar = readers.progress_bar("verify", backup)
    # Reading the commands checks them, and raises an error if the backup is damaged.
    for _ in backup.commands(bar.add):
        pass
    progress_line.clear()
    manifest = backup.manifest
    made = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(manifest.began_ms / 1000))
    has_users = "with users" if manifest.users_sha256 else "without users"
    maker = f"made by eraft {manifest.eraft or 'of an unknown version'}"
    print(f"backup OK: {manifest.contents}, {made}, {has_users}, {maker}, {bar.rate()}")
    return 0
