"""`eraft archive extract`: an ordinary backup of any moment."""

from __future__ import annotations

import argparse
import sys
from functools import partial
from pathlib import Path
from typing import Final

from eraft.cli.archive import opening
from eraft.cli.arguments import (
    Commands,
    add_command,
    add_database,
    add_path,
    add_switch,
    add_value,
    whole,
)
from eraft.databases import BUCKET_OF
from eraft.errors import ConfigError
from eraft.quoting import counted
from eraft.tools import times
from eraft.tools.archive.objects import Damaged, Expired, TooNew
from eraft.tools.archive.replaying import backup_parts, extraction
from eraft.tools.archive.replaying.extraction import Moment
from eraft.tools.archive.replaying.machine import Scratch
from eraft.tools.backup import format as backup_format
from eraft.tools.backup.format import Manifest
from eraft.tools.failures import CommandFailed, restated

TEXT = """
Replays the archive up to a moment, and writes a backup of it to DIR, which must be empty or not
exist. `eraft backup restore` loads that backup, or one of its databases. The replay compares its
digests with those that the cluster had, and needs about as much scratch space as the data.
"""
_AFTER_DAMAGE: Final = (
    "Once any damaged object is moved out of the archive, `eraft archive status` shows the moments"
    " that are left"
)


def add_parser(commands: Commands) -> None:
    parser = add_command(commands, "extract", run, "write a backup of any moment", TEXT)
    opening.add_url(parser)
    add_path(parser, "directory", "DIR", "the new backup")
    moment = parser.add_mutually_exclusive_group(required=True)
    add_value(moment, "--at", "TIME", opening.moment, "extract the data as it was at this time")
    summary = (
        "extract the data as it was just before the command at this position, which `eraft"
        " archive log` shows"
    )
    add_value(moment, "--before", "POSITION", opening.position, summary)
    add_switch(moment, "--latest", "extract the newest archived data of each group")
    summary = (
        "which command --before means, if two have the same position because `eraft recover`"
        " has reused log indexes"
    )
    add_value(parser, "--history", "N", partial(whole, what="the number of a history"), summary)
    add_database(
        parser, "extract only this database; gaps in the archive of other groups then do not matter"
    )
    add_switch(
        parser,
        "--allow-partial",
        "accept a moment at which a restore or an import had loaded only a part of the data",
    )
    opening.add_replay_flags(parser)
    add_switch(
        parser,
        "--ignore-digests",
        "go on even if the replayed data does not match the checksums that the cluster had",
    )


def run(args: argparse.Namespace) -> int:
    if args.at is not None and args.at > times.now_ms():
        raise ConfigError(
            f"{times.shown(args.at)} is in the future: check its zone, or give --latest"
        )
    if args.history is not None and not args.before:
        raise ConfigError("--history needs --before")
    try:
        _extract(Path(args.directory), args)
    # These two are kinds of `Damaged`, but the advice to move an object away would be wrong.
    except (TooNew, Expired):
        raise
    except Damaged as error:
        raise CommandFailed(f"{error}. {_AFTER_DAMAGE}") from None
    return 0


def _extract(directory: Path, args: argparse.Namespace) -> None:
    with (
        opening.opened(args.url, "extract", args.database) as archive,
        backup_format.prepared(directory),
        opening.scratch_for(archive, args, checks_digests=not args.ignore_digests) as scratch,
    ):
        moment = _replayed(scratch, args)
        # A share is a replayed group, with the buckets that the backup takes from it.
        shares = extraction.shares(scratch, moment)
        warnings = [*backup_parts.unfinished(archive, moment, shares)]
        if warnings and not args.allow_partial:
            raise CommandFailed(f"{warnings[0]}. Give another moment, or --allow-partial")
        warnings += backup_parts.caveats(moment)
        newest = archive.newest
        time_ms = moment.time_ms
        # The accounts are the users, functions and settings. A backup of one database has none, and
        # is dated by the time up to which its own group is archived.
        accounts = None
        if (only := args.database) is not None:
            time_ms = backup_parts.complete_ms(moment, shares)
        elif (accounts := archive.accounts(time_ms)) is None:
            warnings.append("the archive has no users and functions of that moment")
        else:
            warnings += backup_parts.caveats_of_accounts(archive, moment)
        with restated(OSError, CommandFailed, str(directory)):
            parts = tuple(backup_parts.write_parts(directory, shares))
            backup_format.check_buckets({part.gid: part.buckets for part in parts}, only)
            made = Manifest(newest.cluster, time_ms, parts, mode=newest.mode, database=only)
            backup_format.write(directory, made, accounts)
    for warning in warnings:
        print(f"warning: {warning}", file=sys.stderr)
    when = f"just before {args.before}, at" if args.before else "as of"
    groups = counted(len(parts), "group")
    print(f"{directory}: {made.contents} from {groups}, {when} {times.shown(time_ms)}")


def _replayed(scratch: Scratch, args: argparse.Namespace) -> Moment:
    bucket = None if args.database is None else BUCKET_OF[args.database]
    if args.latest:
        return extraction.latest(scratch, bucket)
    if args.before:
        return extraction.before(scratch, args.before, args.history, bucket)
    return extraction.at(scratch, args.at, bucket)
