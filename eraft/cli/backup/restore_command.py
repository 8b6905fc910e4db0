"""`eraft backup restore`: all keys into an empty cluster, or some into a cluster that serves.

A restore with --database or --match is *partial*. Most restores read the backup twice: first to
verify and measure it, and then to load it. `eraft.tools.backup` does the loading.
"""

from __future__ import annotations

import argparse
import os
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace

from eraft.cli.arguments import add_database, add_switch, add_value
from eraft.cli.backup import readers
from eraft.cli.backup.readers import Backup
from eraft.cli.flags.cluster_flags import all_nodes
from eraft.errors import ConfigError
from eraft.quoting import counted
from eraft.tools import times
from eraft.tools.backup import format as backup_format
from eraft.tools.backup import partial_restore, restoring, stream
from eraft.tools.backup.command_reader import Command, Damaged
from eraft.tools.backup.partial_restore import PartialRestore
from eraft.tools.backup.selection import Needs, Selection, Tally
from eraft.tools.backup.size_limits import SizeLimits, by_database
from eraft.tools.cluster_client.nodes import Nodes, mode_of
from eraft.tools.failures import CommandFailed, interruptible, restated
from eraft.tools.terminal import layout, progress_line

TEXT = """
Restores a backup into an empty cluster, or a part of it into a cluster that serves. The cluster
must have the same mode as the original, but may have different groups and nodes. The command
verifies a directory before it loads anything.

A whole backup brings its users and functions, but never lets clients in without a password where
the cluster did not. The cluster refuses other clients until the restore is complete. With
--database, only that database refuses them, and users stay as they are. In cluster mode, --match
restores some keys, and the whole cluster refuses clients meanwhile.

If the command is interrupted, clients are still refused: run it again.
"""

Reopen = Callable[[], Backup]


def add_flags(parser: argparse.ArgumentParser) -> None:
    add_database(parser, "restore only this database, while the others keep serving clients")
    add_database(parser, "restore --database into the database with this number", "--into")
    summary = "restore only the keys that match this glob-style pattern, and keep all other keys"
    add_value(parser, "--match", "GLOB", os.fsencode, summary)
    add_switch(
        parser,
        "--replace",
        "before restoring, delete the existing keys that --database and --match select",
    )
    ending = parser.add_mutually_exclusive_group()
    add_switch(
        ending,
        "--dry-run",
        "change nothing: run the checks, and count what would be loaded and what would be"
        " discarded",
    )
    add_switch(ending, "--abandon", "end an interrupted restore, and delete what it has loaded")
    add_switch(
        parser,
        "--shift-ttls",
        "give each key the TTL that it had when the backup was made, instead of its old"
        " expiry time",
    )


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
        partial_restore.check_cluster(nodes, selection)
    with interruptible():
        if args.abandon:
            partial_restore.abandon(nodes, selection)
            return 0
        with _opened(args.directory, twice=is_partial or args.shift_ttls) as reopen:
            _restore(nodes, reopen, selection, args, is_partial=is_partial)
    return 0


@contextmanager
def _opened(name: str, *, twice: bool) -> Iterator[Reopen]:
    """Yield a function that returns the backup, ready to be read from its start.

    Standard input can be read only once. If it is needed `twice`, it is copied to a temporary file.
    """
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
    """Verify a backup, load the selected keys or only count them, and print the result."""
    backup = reopen()
    # `needs` collects the room, the limits and the permissions that a partial restore takes.
    needs = Needs()
    now_ms = times.now_ms()
    _check_backup(nodes, backup, selection)
    # The settings are checked in advance only for a directory, as a stream has them at its end.
    if isinstance(backup, backup_format.Reader) and backup.accounts and not is_partial:
        restoring.check_settings(nodes, backup.accounts)
    is_read_twice = isinstance(backup, backup_format.Reader) or is_partial or args.shift_ttls
    if is_read_twice:
        verified = selection.of(backup.commands(readers.progress_bar("verify", backup).add))
        if is_partial:
            for commands in verified:
                needs.add(commands)
        else:
            _warn_of_sizes(nodes, backup, _tally_of(verified, now_ms))
        progress_line.clear()
    if is_partial and not needs.bucket_bytes:
        raise CommandFailed("the backup has no such keys: nothing was changed")
    if args.shift_ttls:
        selection = replace(selection, shift_ms=max(now_ms - backup.manifest.began_ms, 0))
    bar = readers.progress_bar("count" if args.dry_run else "restore", backup)
    tally = Tally(now_ms)

    def batches(selected: Selection) -> Iterator[list[Command]]:
        return tally.count(selected.of(reopen().commands(bar.add)))

    def all_commands() -> Iterator[bytes]:
        for commands in selection.of(reopen().commands(readers.progress_bar("check", backup).add)):
            yield from (it.data for it in commands)

    part = PartialRestore(nodes, selection, needs, batches, args.replace, args.dry_run)
    if selection.database is not None:
        # The name identifies this database of this backup, so that a second run can resume.
        name = partial_restore.name_of(backup.manifest, selection.database)
        part.into_database(name, all_commands())
    elif is_partial:
        part.into_cluster()
    elif args.dry_run:
        restoring.check(nodes, restoring.whole(nodes))
    else:
        scope = restoring.whole(nodes)
        hint = partial_restore.UNFINISHED.format("the cluster")
        # After an interruption or a damaged backup, add the hint that the restore is unfinished.
        with partial_restore.hinting(hint, lambda: True, Damaged):
            restoring.restore(nodes, scope, batches(selection), lambda: backup.accounts)
    # A dry run has loaded nothing, so read the backup once more to fill the tally.
    for _ in batches(selection) if args.dry_run else ():
        pass
    progress_line.clear()
    if not is_read_twice:
        _warn_of_sizes(nodes, backup, tally)
    if args.dry_run and not is_partial and backup.accounts is not None:
        restoring.announce(nodes, backup.accounts)
    verbs = ("key would be", "keys would be") if args.dry_run else ("key was", "keys were")
    rate = layout.size(tally.bucket_bytes.total()) if is_partial else bar.rate()
    print(f"{counted(tally.keys, *verbs)} restored, {rate}")
    if tally.expired:
        print(f"{tally.expired} of them had expired since the backup; --shift-ttls keeps such keys")


def _tally_of(batches: Iterator[list[Command]], now_ms: int) -> Tally:
    tally = Tally(now_ms)
    for _ in tally.count(batches):
        pass
    return tally


def _warn_of_sizes(nodes: Nodes, backup: Backup, tally: Tally) -> None:
    """Compare a whole backup, once it is read, with the sizes that hold after its restore."""
    if backup.accounts is None:  # without settings, so the cluster keeps its own
        size_limits = SizeLimits.of_cluster(nodes, None, keeps_keys=False)
    else:
        size_limits = SizeLimits.of_settings(backup.accounts)
    size_limits.warn(by_database(tally.bucket_bytes), brings_all=True)


def _check_backup(nodes: Nodes, backup: Backup, selection: Selection) -> None:
    only = backup.manifest.database if isinstance(backup, backup_format.Reader) else None
    if only not in (None, selection.database):
        raise CommandFailed(f"the backup has only database {only}: give --database {only}")
    if backup.format > backup_format.format_of(nodes):
        raise CommandFailed(
            f"the cluster does not support backup format {backup.format}: upgrade all nodes, and"
            " run `eraft upgrade finish`"
        )
    if backup.mode != (mode := mode_of(nodes)):
        raise CommandFailed(
            f"the backup is from {backup.mode} mode, not {mode} mode: restore it into a cluster"
            f" with --mode {backup.mode}. To change the mode, copy the keys from there with"
            " `eraft export` and `eraft import`"
        )
