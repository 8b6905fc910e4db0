"""`eraft backup`: create, verify and restore."""

from __future__ import annotations

import argparse
import time
from pathlib import Path

from eraft.cli import progress_line
from eraft.cli.arguments import Commands, add_command, if_interrupted, interruptible, positive
from eraft.cli.backups import archive, group_copies, restoring
from eraft.cli.backups.archive import Manifest
from eraft.cli.backups.meter import Meter
from eraft.cli.files import text_files
from eraft.cli.nodes import add_nodes, all_nodes
from eraft.metaserver.users import Accounts

TEXT = """
A backup is a directory with all keys, functions and users of a cluster. It is made while
clients read and write: each group's keys are as of one moment. Buckets do not move meanwhile.
"""
EXAMPLES = """
  eraft backup create /backups/monday --node 10.0.0.1:26379
  eraft backup verify /backups/monday
  eraft backup restore /backups/monday --node 10.1.0.1:26379
"""
CREATE_TEXT = """
Writes a backup to DIR on this machine; the keys come from the nodes' admin ports. DIR
must be missing or empty. An interrupted backup has no manifest.json, and is none.
"""
RESTORE_TEXT = """
Brings a backup into an empty cluster, which may have other groups and nodes than the
one that it is of. Until all is there, the cluster serves nobody else. If the command is
interrupted, that stays so; when it is given again, it begins anew.
"""


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands, "backup", None, "make, check and restore backups", TEXT, EXAMPLES
    )
    inner = parser.add_subparsers(title="operations", metavar="OPERATION", required=True)
    create = add_command(inner, "create", run_create, "make a backup", CREATE_TEXT)
    create.add_argument("--without-users", action="store_true", help="no users, no functions")
    verify = add_command(inner, "verify", run_verify, "check that a backup is complete and sound")
    restore = add_command(
        inner, "restore", run_restore, "bring a backup into an empty cluster", RESTORE_TEXT
    )
    for operation in (create, verify, restore):
        operation.add_argument("directory", type=text_files.directory, metavar="DIR")
    create.add_argument(
        "--bytes-per-s", type=positive, default=0, metavar="N", help="read no faster than this"
    )
    for operation in (create, restore):
        add_nodes(operation)


def run_create(args: argparse.Namespace) -> int:
    nodes, directory = all_nodes(args), args.directory
    meter = Meter("backup", bytes_per_s=args.bytes_per_s)
    began_ms = time.time_ns() // 1_000_000
    with interruptible(), archive.prepared(directory):
        with group_copies.moves_held(nodes):
            parts = group_copies.copy_all(nodes, directory, meter)
        archive.check_buckets({part.gid: part.buckets for part in parts})
        accounts = None if args.without_users else Accounts.from_dict(nodes.ask("META", "USERS"))
        cluster_id = nodes.ask("STATUS")["cluster_id"]
        manifest = archive.write(directory, Manifest(cluster_id, began_ms, parts), accounts)
    progress_line.clear()
    print(f"{directory}: {manifest.keys} keys of {len(parts)} groups, {meter.rate()}")
    return 0


def run_verify(args: argparse.Namespace) -> int:
    manifest, meter = _verify(args.directory)
    made = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(manifest.began_ms / 1000))
    has_users = "with users" if manifest.users_sha256 else "without users"
    maker = f"made by eraft {manifest.eraft or 'of an unknown version'}"
    print(f"sound: {manifest.keys} keys of {made}, {has_users}, {maker}, {meter.rate()}")
    return 0


def _verify(directory: Path) -> tuple[Manifest, Meter]:
    manifest = archive.read(directory)
    archive.users(directory, manifest)
    meter = Meter("verify", manifest.size_bytes)
    for part in manifest.parts:
        for _ in archive.commands(directory, part, meter.add):
            pass
    progress_line.clear()
    return manifest, meter


def run_restore(args: argparse.Namespace) -> int:
    nodes = all_nodes(args)
    manifest, _ = _verify(args.directory)
    hint = "the cluster serves nobody until this command is given again and ends"
    with interruptible(), if_interrupted(hint):
        meter = restoring.restore(nodes, args.directory, manifest)
    progress_line.clear()
    print(f"{manifest.keys} keys are restored, {meter.rate()}")
    return 0
