"""`eraft archive status` and `eraft archive verify`: reports on the contents of an archive."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any, TypeVar

import orjson

from eraft.cli.archive import opening
from eraft.cli.arguments import Commands, add_command, add_json, add_switch
from eraft.diagnosis.advice import duration
from eraft.quoting import counted
from eraft.tools import times
from eraft.tools.archive.contents import Archive
from eraft.tools.archive.objects import Expired
from eraft.tools.archive.replaying import verification
from eraft.tools.archive.report import report_on
from eraft.tools.failures import CommandFailed
from eraft.tools.terminal.layout import columns, size

STATUS_TEXT = """
Shows which moments the archive can restore, its gaps, and each group's last base. It fails if no
moment is restorable, or if an object is missing. In a bucket, it looks for missing objects only
since the last bases and among the newest 10,000, unless you give --all.

While the cluster is idle, the last moment is up to a minute old.
"""
VERIFY_TEXT = """
Reads all objects, and checks their checksums and that they follow each other. With --replay, it
also replays each group from one base to the next, and compares the keys and the digests.
"""
_T = TypeVar("_T")


def add_status(commands: Commands) -> None:
    parser = add_command(
        commands, "status", status, "show which moments the archive can restore", STATUS_TEXT
    )
    opening.add_url(parser)
    add_json(parser)
    add_switch(
        parser, "--all", "look for missing files in the whole archive, not only in its recent part"
    )


def add_verify(commands: Commands) -> None:
    parser = add_command(commands, "verify", verify, "check the whole archive", VERIFY_TEXT)
    opening.add_url(parser)
    add_switch(
        parser,
        "--replay",
        "also replay each group's log, and compare the result with its next snapshot",
    )
    opening.add_replay_flags(parser)


def status(args: argparse.Namespace) -> int:
    report = _beside_retention(args.url, "status", lambda it: report_on(it, checks_all=args.all))
    print(orjson.dumps(report).decode() if args.json else "\n".join(_lines(report)))
    return 0 if report["from_ms"] and not report["missing"] else 1


def _lines(report: dict[str, Any]) -> Iterator[str]:
    def shown(time_ms: int | None) -> str:
        return times.shown(time_ms) if time_ms else "-"

    what = f"cluster {report['cluster']}, {report['mode']} mode"
    yield f"{report['url']}: {what}, {counted(report['objects'], 'log object')}"
    if report["from_ms"]:
        age = duration(max(times.now_ms() - report["to_ms"], 0) / 1000)
        yield f"restorable from {shown(report['from_ms'])} to {shown(report['to_ms'])} ({age} ago)"
    else:
        yield "!! no moment is restorable: some group has no complete base"
    for gap in report["gaps"]:
        span = f"from {shown(gap['before_ms'])} to {shown(gap['after_ms'])}"
        yield f"!! group {gap['gid']} has a gap {span}"
    for it in report["missing"]:
        span = f"from {shown(it['before_ms']) if it['before_ms'] else 'the start'} to the next base"
        yield f"!! {it['name']} is missing: so are the moments {span}"
    if not report["checked_all"]:
        yield "objects that only older moments need were not checked: --all looks for those too"
    rows = [
        (
            *(str(it["gid"]), shown(it["to_ms"]), str(it["index"]), shown(it["base_ms"])),
            *(size(it["base_bytes"]), size(it["logged_bytes"])),
        )
        for it in report["groups"]
    ]
    yield ""
    yield from columns(("group", "archived up to", "entry", "last base", "size", "log since"), rows)


def verify(args: argparse.Namespace) -> int:
    print(_beside_retention(args.url, "verify", lambda it: _verified(it, args)))
    return 0


def _beside_retention(url: str, name: str, check: Callable[[Archive], _T]) -> _T:
    """Return the result of a check.

    Start it again if the archiver deletes old objects meanwhile.
    """
    while True:
        with suppress(Expired), opening.opened(url, name) as archive:
            return check(archive)
        print("the oldest objects have expired meanwhile: starting again", file=sys.stderr)


def _verified(archive: Archive, args: argparse.Namespace) -> str:
    # The result has a list for each history, with one stretch for each of its bases.
    histories = verification.check_objects(archive)
    if archive.earliest_ms() is None:
        raise CommandFailed("no moment is restorable: some group has no complete base")
    if args.replay:
        with opening.scratch_for(archive, args) as scratch:
            for stretches in histories:
                verification.check_replays(scratch, stretches)
    logs = archive.newest.sequence + 1 - archive.first
    bases = sum(map(len, histories))
    replayed = ", all replayed" if args.replay else ""
    return f"archive OK: {counted(logs, 'log object')}, {counted(bases, 'base')}{replayed}"
