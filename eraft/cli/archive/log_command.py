"""`eraft archive log`: the writes in an archive, and the pushes to a list."""

from __future__ import annotations

import argparse
import os
import sys
import tempfile

import orjson

from eraft import quoting, schema
from eraft.cli.archive import opening
from eraft.cli.arguments import Commands, add_command, add_database, add_switch, add_value
from eraft.databases import STANDALONE
from eraft.errors import ConfigError
from eraft.shardkv.flushes import NAMES
from eraft.tools import times
from eraft.tools.archive.contents import Archive
from eraft.tools.archive.replaying import commands, pushes
from eraft.tools.archive.replaying.commands import Filter, Write
from eraft.tools.failures import CommandFailed
from eraft.tools.log_reader import command_text
from eraft.tools.terminal import progress_line

TEXT = """
Lists the writes of clients, each with its time and with the position that `extract --before`
takes. A flush names its user and its client's address. A script shows as its writes. A write that
is listed may have failed, and one that was retried may be there twice.

With --pushes, the output has the pushes to one list that have taken effect, in full, as redis-cli
reads them. Pipe it into redis-cli to queue those jobs again.
"""
EXAMPLES = """
  eraft archive log URL --database 3 --command FLUSHDB
  eraft archive log URL --key user:17 --from "2h ago"
  eraft archive log URL --pushes celery --from 2030-01-31T14:00Z --to 2030-01-31T14:20Z > jobs
"""


def add_parser(operations: Commands) -> None:
    parser = add_command(
        operations,
        "log",
        run,
        "list the archived writes, and the client that sent each flush",
        TEXT,
        EXAMPLES,
    )
    opening.add_url(parser)
    for flag, which in (("from", "first"), ("to", "last")):
        summary = f"the {which} moment to list (default: the archive's {which} moment)"
        add_value(parser, f"--{flag}", "TIME", opening.moment, summary, dest=which)
    add_database(parser, "list only this database (default: all, or database 0 with --pushes)")
    parser.add_argument(
        "--key",
        type=os.fsencode,
        help="list only the writes that name this key, and any FLUSHDB or FLUSHALL",
    )
    summary = "only this command; can be repeated. FLUSHDB also finds FLUSHALL"
    add_value(parser, "--command", "NAME", _command_name, summary, action="append", default=[])
    add_switch(parser, "--json", "print each write as a line of JSON")
    summary = "print the pushes to this list as commands for redis-cli, to queue those jobs again"
    add_value(parser, "--pushes", "KEY", os.fsencode, summary)
    opening.add_replay_flags(parser)


def _command_name(text: str) -> bytes:
    name = os.fsencode(text).upper()
    if name not in commands.NAMES:
        raise argparse.ArgumentTypeError(f"{text!r} is no write: the log has only those")
    return name


def run(args: argparse.Namespace) -> int:
    from_ms = args.first or 0
    to_ms = schema.U63 if args.last is None else args.last
    if from_ms > min(to_ms, times.now_ms()):
        raise ConfigError(f"--from {times.shown(from_ms)} is later than --to, or in the future")
    if args.pushes is not None and (args.key is not None or args.command or args.json):
        raise ConfigError("--pushes takes neither --key, --command nor --json")
    with opening.opened(args.url, "log", args.database) as archive:
        is_standalone = archive.newest.mode == STANDALONE
        first_ms = _check_period(archive, args)
        if args.pushes is not None:
            database = (args.database or 0) if is_standalone else None
            # The first base may already contain pushes of its own millisecond, so begin after it.
            from_ms = max(from_ms, first_ms + 1)
            to_ms = archive.newest.archived_ms if args.last is None else to_ms
            count = _print_pushes(archive, args, database, from_ms, to_ms)
        else:
            names = frozenset(args.command)
            # `NAMES` are the commands that flush. A FLUSHALL empties the database too.
            if b"FLUSHDB" in names:
                names |= {*NAMES}
            count = _print_writes(
                archive, args, Filter(from_ms, to_ms, args.database, args.key, names)
            )
            progress_line.clear()
            for gid, *ends_ms in archive.gaps_within(from_ms, to_ms):
                gap = f"group {gid} from {' to '.join(map(times.shown, ends_ms))}"
                print(f"warning: the archive lacks the writes of {gap}", file=sys.stderr)
            from_ms = max(from_ms, first_ms)
            to_ms = min(to_ms, archive.newest.archived_ms)
    span = f"from {times.shown(from_ms)} to {times.shown(to_ms)}"
    what = quoting.counted(count, *(("write",) if args.pushes is None else ("push", "pushes")))
    if args.pushes is not None and is_standalone:
        what += f" in database {args.database or 0}"
    print(f"{what}; the list is complete {span}", file=sys.stderr)
    return 0


def _check_period(archive: Archive, args: argparse.Namespace) -> int:
    """Return the archive's first moment, and refuse a period that ends before it.

    If only --from is too early, a list of writes gets a warning, but --pushes is refused.
    """
    first_ms = archive.earliest_ms()
    if first_ms is None:
        raise CommandFailed("the archive has no complete base yet")
    begins = f"the archive begins at {times.shown(first_ms)}"
    is_early = args.first is not None and args.first <= first_ms
    if (args.last is not None and args.last <= first_ms) or (is_early and args.pushes is not None):
        raise CommandFailed(f"{begins}: give a later time")
    if is_early:
        print(f"warning: {begins}, later than --from", file=sys.stderr)
    return first_ms


def _print_writes(archive: Archive, args: argparse.Namespace, wanted: Filter) -> int:
    count = 0
    for write in commands.writes(archive, wanted):
        count += 1
        progress_line.clear()
        print(orjson.dumps(_described(write)).decode() if args.json else _line(write))
    return count


def _print_pushes(
    archive: Archive, args: argparse.Namespace, database: int | None, from_ms: int, to_ms: int
) -> int:
    """Print the pushes, and return their number.

    They are collected in a file first, so that an error prints none. Otherwise redis-cli at the end
    of a pipe would queue only a part of the jobs.
    """
    count = 0
    with (
        opening.scratch_for(archive, args) as scratch,
        tempfile.TemporaryFile("w+", encoding="utf-8", dir=args.scratch) as file,
    ):
        for _, push in pushes.between(scratch, database, args.pushes, from_ms, to_ms):
            if database and not count:
                print(f"SELECT {database}", file=file)
            print(command_text(push, in_full=True), file=file)
            count += 1
        progress_line.clear()
        file.seek(0)
        sys.stdout.writelines(file)
    return count


def _described(write: Write) -> dict[str, object]:
    sender = write.sender
    return {
        "time": times.shown(write.time_ms),
        "position": str(write.position),
        "database": write.database,
        "text": command_text(write.args),
        "node": write.node or None,
        **{
            field: None if sender is None else quoting.printable(getattr(sender, field))
            for field in ("user", "address", "name")
        },
    }


def _line(write: Write) -> str:
    database = "" if write.database is None else f"  db{write.database}"
    line = f"{times.shown(write.time_ms)}  {write.position}{database}  {command_text(write.args)}"
    if (sender := write.sender) is not None:
        name = f", client {quoting.quoted(sender.name)}" if sender.name else ""
        where = f"from {quoting.printable(sender.address)}" if sender.address else "in a script"
        line += f"  by user {quoting.quoted(sender.user)} {where}{name}"
    if write.args[0] in NAMES and write.node:
        line += f"{',' if sender else ' '} at node {write.node}"
    return line
