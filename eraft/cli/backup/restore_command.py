"""`eraft backup restore`: all keys into an empty cluster, or some into a cluster that serves."""

from __future__ import annotations

import argparse
import hashlib
import os
import shutil
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from typing import Final

from eraft import features, limits
from eraft.cli.arguments import (
    CommandFailed,
    add_switch,
    if_interrupted,
    interruptible,
    restated,
    whole,
)
from eraft.cli.backup import readers
from eraft.cli.backup.readers import Backup
from eraft.databases import BUCKET_OF, DATABASES, STANDALONE
from eraft.errors import ConfigError, EraftError
from eraft.metaserver.table import ConfigTable
from eraft.quoting import counted
from eraft.tools import times
from eraft.tools.backup import clock_offsets, group_copies, restoring, stream
from eraft.tools.backup import format as backup_format
from eraft.tools.backup.command_reader import Command, Damaged
from eraft.tools.backup.command_sender import CommandSender
from eraft.tools.backup.database_restore import DatabaseRestore, OtherRestore
from eraft.tools.backup.restoring import Unfit
from eraft.tools.backup.selection import Needs, Selection, Tally
from eraft.tools.cluster_client import status_report
from eraft.tools.cluster_client.nodes import Nodes, all_nodes
from eraft.tools.terminal import progress_line

TEXT = """
Restores a backup into an empty cluster, or a part of it into a cluster that serves. The cluster
must have the same mode as the original, but may have different groups and nodes. The command
verifies a directory before it loads anything.

A whole backup brings its users and functions. The cluster refuses other clients until the restore
is complete. With --database, only that database refuses them, and users stay as they are. In
cluster mode, --match restores some keys, and the whole cluster refuses clients meanwhile.

If the command is interrupted, clients are still refused: run it again.
"""
_UNFINISHED: Final = "{} refuses clients until you run this command again and it finishes"
_OR_ABANDON: Final = _UNFINISHED + ", or add --abandon"
_CLUSTER: Final = "the cluster"
_UNDO_MARGIN_S: Final = 0.25
"""Nothing is written so long before and after the moment that undoes a restore: clocks differ."""

Reopen = Callable[[], Backup]


def add_flags(parser: argparse.ArgumentParser) -> None:
    for flag, summary in (
        ("--database", "restore only this database, while the others serve"),
        ("--into", "restore that database under another number"),
    ):
        parser.add_argument(flag, type=database_number, metavar="N", help=summary)
    parser.add_argument(
        "--match",
        type=os.fsencode,
        metavar="GLOB",
        help="restore only the keys that match this pattern of KEYS, and keep all others",
    )
    add_switch(parser, "--replace", "first delete the database's keys, or those that match")
    add_switch(parser, "--abandon", "end an interrupted restore, and delete what it has loaded")
    add_switch(parser, "--shift-ttls", "give each key the time to live that it had in the backup")


def database_number(text: str) -> int:
    return whole(text, f"a database from 0 to {DATABASES - 1}", maximum=DATABASES - 1)


def run(args: argparse.Namespace) -> int:
    is_partial = args.database is not None or args.match is not None
    if args.into is not None and args.database is None:
        raise ConfigError("--into needs --database")
    if (args.replace or args.abandon) and not is_partial:
        raise ConfigError("--replace and --abandon need --database, or in cluster mode --match")
    nodes = all_nodes(args)
    into = args.database if args.into is None else args.into
    selection = Selection(args.database, into, b"*" if args.match is None else args.match)
    if is_partial:
        _check_cluster(nodes, selection)
    with interruptible():
        if args.abandon:
            _abandon(nodes, selection)
            return 0
        with _opened(args.directory, twice=is_partial or args.shift_ttls) as reopen:
            _restore(nodes, reopen, selection, args, is_partial=is_partial)
    return 0


def _check_cluster(nodes: Nodes, selection: Selection) -> None:
    if (backup_format.mode_of(nodes) == STANDALONE) == (selection.database is None):
        raise ConfigError(
            "in standalone mode, --match needs --database"
            if selection.database is None
            else "a cluster in cluster mode has no databases: select keys with --match"
        )
    if nodes.ask("STATUS", "TABLE").get("protocol", 1) < features.FENCES:
        raise CommandFailed(
            "the cluster cannot restore a part of a backup yet: upgrade all nodes, and run"
            " `eraft upgrade finish`"
        )


@contextmanager
def _opened(name: str, *, twice: bool) -> Iterator[Reopen]:
    """Yield a function that returns the backup. Standard input is kept if it is read `twice`."""
    if name != "-" or not twice:
        backup = readers.open_backup(name)
        yield lambda: backup
        return
    with ExitStack() as stack:
        with restated(OSError, CommandFailed, f"cannot keep the backup in {tempfile.gettempdir()}"):
            file = stack.enter_context(tempfile.TemporaryFile(buffering=0))
            shutil.copyfileobj(sys.stdin.buffer, file)

        def reopen() -> Backup:
            file.seek(0)
            return stream.Reader(file)

        yield reopen


def _restore(
    nodes: Nodes,
    reopen: Reopen,
    selection: Selection,
    args: argparse.Namespace,
    *,
    is_partial: bool,
) -> None:
    checked, now_ms = reopen(), time.time_ns() // 1_000_000
    _check_backup(nodes, checked)
    needs = Needs()
    if isinstance(checked, backup_format.Reader) or is_partial or args.shift_ttls:
        for commands in selection.of(checked.commands(readers.meter("verify", checked).add)):
            if is_partial:
                needs.add(commands)
        progress_line.clear()
        backup = reopen()
    else:
        backup = checked
    if is_partial and not needs.bucket_bytes:
        raise CommandFailed("the backup has no such keys: nothing was changed")
    if args.shift_ttls:
        selection = replace(selection, shift_ms=max(now_ms - checked.manifest.began_ms, 0))
    meter, tally = readers.meter("restore", backup), Tally(now_ms)

    def batches(selected: Selection) -> Iterator[list[Command]]:
        return tally.count(selected.of(backup.commands(meter.add)))

    if selection.database is not None:
        name = _name_of(checked.manifest, selection.database)
        _restore_database(nodes, name, selection, needs, batches, replaces=args.replace)
    elif is_partial:
        _restore_matching(nodes, selection, needs, batches(selection), replaces=args.replace)
    else:
        with _hinting(_UNFINISHED.format(_CLUSTER), lambda: True, Damaged):
            restoring.restore(nodes, batches(selection), lambda: backup.accounts)
    progress_line.clear()
    rate = status_report.size(tally.size_bytes) if is_partial else meter.rate()
    print(f"{counted(tally.keys, 'key was', 'keys were')} restored, {rate}")
    if tally.expired:
        print(f"{tally.expired} of them had expired since the backup; --shift-ttls keeps such keys")


def _tell_undo(what: str, moment: str) -> None:
    print(
        f"replacing {what}: writes since the backup are discarded, and jobs that were done since"
        " then will run again\n"
        f"to undo this from an archive: eraft archive extract URL DIR {moment}",
        flush=True,
    )


def _check_backup(nodes: Nodes, backup: Backup) -> None:
    if backup.format > backup_format.format_of(nodes):
        raise CommandFailed(
            f"the cluster does not support backup format {backup.format}: upgrade all nodes, and"
            " run `eraft upgrade finish`"
        )
    if backup.mode != (mode := backup_format.mode_of(nodes)):
        raise CommandFailed(
            f"the backup is from {backup.mode} mode, not {mode} mode: restore it into a cluster"
            f" with --mode {backup.mode}, then convert it with `eraft export` and `eraft import`"
        )


def _name_of(manifest: backup_format.Manifest, database: int) -> str:
    """Return a name that only the same commands have."""
    text = " ".join([str(database), *(it.sha256 for it in manifest.parts)])
    return hashlib.sha256(text.encode()).hexdigest()[:32]


def _restore_matching(
    nodes: Nodes,
    selection: Selection,
    needs: Needs,
    batches: Iterator[list[Command]],
    *,
    replaces: bool,
) -> None:
    def on_closed(sender: CommandSender) -> None:
        _check_needs(nodes, sender, needs)
        if replaces:
            time.sleep(_UNDO_MARGIN_S)
            _tell_undo("keys", f"--at {times.shown(time.time_ns() // 1_000_000)}")
            time.sleep(_UNDO_MARGIN_S)

    if not restoring.is_reserved(nodes):  # before clients notice anything
        with closing(CommandSender(restoring.client_addresses(nodes))) as sender:
            _check_needs(nodes, sender, needs)
    with _hinting(_OR_ABANDON.format(_CLUSTER), lambda: restoring.is_reserved(nodes)):
        restoring.restore_matching(nodes, selection, batches, on_closed, replaces=replaces)


def _restore_database(
    nodes: Nodes,
    name: str,
    selection: Selection,
    needs: Needs,
    batches: Callable[[Selection], Iterator[list[Command]]],
    *,
    replaces: bool,
) -> None:
    with _database(nodes, selection) as run:
        bucket = BUCKET_OF[run.database]
        if not run.is_fenced:
            _check_needs(nodes, run.sender, needs)
        run.dry_run(needs.samples.values())
        offset_ms = offsets_ms[bucket] if (offsets_ms := clock_offsets.by_bucket(nodes)) else 0
        run.begin(name, replaces=replaces)
        if replaces:
            _tell_undo(f"keys of database {run.database}", f"--before {run.position}")
        run.load(batches(replace(selection, shift_ms=selection.shift_ms + offset_ms)))


@contextmanager
def _database(nodes: Nodes, selection: Selection) -> Iterator[DatabaseRestore]:
    addresses = restoring.client_addresses(nodes)
    with group_copies.moves_held(nodes), closing(CommandSender(addresses, STANDALONE)) as sender:
        run = DatabaseRestore(nodes, sender, selection)
        with _hinting(_OR_ABANDON.format(f"database {run.database}"), lambda: run.is_fenced):
            yield run


@contextmanager
def _hinting(
    hint: str, applies: Callable[[], bool], caught: type[EraftError] = EraftError
) -> Iterator[None]:
    """Add a hint to an interruption, and to an error after which it applies."""
    try:
        with if_interrupted(hint):
            yield
    except caught as error:
        if isinstance(error, OtherRestore) or not applies():
            raise
        kind = Damaged if isinstance(error, Damaged) else CommandFailed
        raise kind(f"{error}; {hint}") from error


def _check_needs(nodes: Nodes, sender: CommandSender, needs: Needs) -> None:
    """Refuse now what the cluster would refuse once the old keys are deleted."""
    if needs.key_bytes > limits.KEY_SIZE_BYTES:
        raise Unfit("a key is too long for that database: give --into with one below 10")
    if needs.value_bytes > (max_bytes := sender.max_value_bytes()):
        raise Unfit(
            f"the backup has a value of {needs.value_bytes} bytes, and the cluster takes"
            f" {max_bytes}: raise `value_size_bytes`"
        )
    _check_room(nodes, needs)


def _check_room(nodes: Nodes, needs: Needs) -> None:
    table, by_node = ConfigTable.from_dict(nodes.ask("STATUS", "TABLE")), Counter[int]()
    owners = table.owners()
    for bucket, size_bytes in needs.bucket_bytes.items():
        by_node.update(dict.fromkeys(table.groups[owners[bucket]].node_ids, size_bytes))
    for node in status_report.ask_all(nodes.addresses).values():
        room_bytes, size_bytes = node.get("room_bytes"), by_node[node.get("node_id", 0)]
        if room_bytes is not None and max(room_bytes, 0) < size_bytes:
            room, needed = (status_report.size(it) for it in (max(room_bytes, 0), size_bytes))
            raise Unfit(
                f"node {node['node_id']} has room for {room}, and the keys need {needed}: add"
                " disk space, or delete keys first"
            )


def _abandon(nodes: Nodes, selection: Selection) -> None:
    if selection.database is None:
        has_changed, where = restoring.abandon_matching(nodes, selection), _CLUSTER
    else:
        with _database(nodes, selection) as run:
            has_changed, where = run.abandon(), f"database {run.database}"
    what = "without the keys that were to be restored" if has_changed else "as it was"
    print(f"{where} serves again, {what}")
