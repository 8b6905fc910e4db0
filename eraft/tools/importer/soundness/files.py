"""The flaws of a Redis file that is to be imported: it is only a part, or another file is newer.

Redis keeps its append-only file (here also *log*) after `appendonly no`, and writes dumps with
`appendonly yes` too. So either one may be the newer. Their ages are estimated from the times inside
the files, and from modification times, which copying may have changed. `file_import.py` and `eraft
dev` use the result.

A `Flaw` with a `Waiver` stops the import unless the user gives that flag. One with None is only a
warning. From Redis 7 on, a log has several *parts*, which a manifest lists: a *base*, and
increments.
"""

from __future__ import annotations

import math
import os
import re
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

from eraft import limits
from eraft.errors import ConfigError
from eraft.tools.backup.command_reader import Damaged
from eraft.tools.importer import append_only, redis_files
from eraft.tools.importer.rdb import records
from eraft.tools.importer.redis_files import Kind
from eraft.tools.importer.soundness.flaws import Flaw, Waiver, warn

_SAVE_INTERVAL_S: Final = 3600
"""By default, Redis saves up to this long after the last write. Such a dump has nothing new."""
_SAVE_S: Final = 60
"""A dump whose modification time is this close to its snapshot is probably the original."""
_USUAL_DUMP: Final = "dump.rdb"
_OLD_S: Final = 86400
"""A file whose last write is older than this gets a warning."""
_SECOND_S: Final = 0.999
"""The times inside the files are rounded down by up to this much."""
_TAIL_BYTES: Final = 1 * limits.MIB
"""How much of the end of a part is searched for timestamps."""
_ANNOTATION: Final = re.compile(rb"(?:\A|\r\n)#TS:(\d{1,11})\r\n")
"""Redis writes these with `aof-timestamp-enabled`."""


class _Moment(NamedTuple):
    """The bounds of the time up to which a file has the server's writes."""

    earliest_s: float
    latest_s: float
    lag_s: float = 0
    """Of a dump: how long after its snapshot the file was modified."""


def choose(directory: Path) -> Path:
    """Return the newest data in Redis's `dir`, or in its `appendonlydir`."""
    logs, dumps = redis_files.find(directory)
    if not (logs or dumps):
        raise ConfigError(
            f"{directory} is a directory without an RDB file or an append-only file; for a backup:"
            " eraft backup restore"
        )
    if not (logs and dumps):
        return _only(logs or dumps)
    log = _only(logs)
    dump, _ = _newest(dumps)
    newer, facts = compare(log, dump)
    if newer is None:
        raise ConfigError(
            f"{facts}, so either may be newer. Name the append-only file if Redis ran with"
            " `appendonly yes` to the end, or else the dump"
        )
    if newer == dump:
        if [it.name for it in dumps] != [_USUAL_DUMP]:  # it may be from another server
            # This always raises, and asks the user to name one of the files.
            _only([log, *dumps])
        warn(f"{facts}: loading the dump")
    return newer


def compare(log: Path, dump: Path) -> tuple[Path | None, str]:
    """Return the newer file, None if that is unknown, and a sentence with their times."""
    saved = _of_dump(dump)
    written = _of_log(log, saved)
    facts = _compared(dump, saved, log, written)
    if written.earliest_s >= saved.earliest_s:
        return log, facts
    return None if written.latest_s > saved.earliest_s else dump, facts


def _only(paths: list[Path]) -> Path:
    if len(paths) > 1:
        raise ConfigError(f"name one of these: {', '.join(map(str, paths))}")
    return paths[0]


def flaws_of(name: str, kind: Kind, file: BinaryIO) -> Iterator[Flaw]:
    """Yield the flaws of an open file. Standard input, "-", has no files beside it."""
    path = None if name == "-" else Path(name)
    if kind is Kind.BASE or (path and redis_files.is_part(path, kind)):
        what = f"{name} is only a part of an append-only file"
        yield Flaw(Waiver.PARTIAL, what, "name its directory, or the manifest")
        return
    if kind is Kind.DUMP:
        moment = _of_snapshot(file)
        yield from _against_logs(path, moment) if path else ()
    elif path:
        moment = _of_log(path)
        yield from _against_dumps(path, kind)
        yield from _of_parts(path) if kind is Kind.MANIFEST else ()
    else:
        return
    if time.time() - moment.latest_s > _OLD_S:
        what = f"{name} has no write after {_shown(moment.latest_s)}"
        yield Flaw(None, what, "if the server has run since, this file is out of date")


def homes_of(path: Path, kind: Kind) -> list[Path]:
    """Return the directories of which one was Redis's `dir`, if the file is still in its place."""
    above = [path.absolute().resolve().parent.parent] if kind is Kind.MANIFEST else []
    return [path.parent, *above]


def _of_parts(manifest: Path) -> Iterator[Flaw]:
    """Yield the signs of an incomplete copy. Redis would load it, but never leaves it so."""
    parts = redis_files.listed(manifest)
    advice = "copy the directory again"
    if parts[0].suffix == ".rdb" and not parts[0].stat().st_size:
        yield Flaw(Waiver.PARTIAL, f"{parts[0]} is empty", advice)
    for path in redis_files.unlisted(manifest):
        yield Flaw(Waiver.PARTIAL, f"{manifest} does not list the later writes in {path}", advice)


def _against_logs(dump: Path, saved: _Moment) -> Iterator[Flaw]:
    for log in redis_files.find(dump.parent).logs:
        written = _of_log(log, saved)
        what = _compared(dump, saved, log, written)
        if written.earliest_s > saved.latest_s:
            yield Flaw(Waiver.STALE, what, "import the append-only file, which is newer")
        elif written.latest_s > saved.earliest_s:
            advice = "if Redis ran with `appendonly yes`, import the append-only file instead"
            yield Flaw(Waiver.STALE, what, advice)


def _against_dumps(log: Path, kind: Kind) -> Iterator[Flaw]:
    if dumps := [it for home in homes_of(log, kind) for it in redis_files.find(home).dumps]:
        dump, saved = _newest(dumps)
        written = _of_log(log, saved)
        what = _compared(dump, saved, log, written)
        if saved.earliest_s - written.latest_s > _SAVE_INTERVAL_S:
            advice = "import the dump, unless Redis ran with `appendonly yes` to the end"
            yield Flaw(Waiver.STALE, what, advice)
        elif saved.latest_s > written.earliest_s:
            yield Flaw(None, what, "if Redis ran with `appendonly no`, the dump has newer writes")


def _compared(dump: Path, saved: _Moment, log: Path, written: _Moment) -> str:
    if _shown(written.earliest_s) == _shown(written.latest_s):
        when = f"at {_shown(written.earliest_s)}"
    elif written.latest_s <= saved.earliest_s:
        when = f"before {_shown(written.latest_s)}"
    elif written.earliest_s:
        when = f"at {_shown(written.earliest_s)} or later"
    else:
        when = "at an unknown time"
    return f"{dump} was saved at {_shown(saved.earliest_s)}, and {log} was last written {when}"


def _shown(time_s: float) -> str:
    """Return a time in UTC. It is capped, as a file system may have times beyond the calendar."""
    return time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(min(time_s, 2**37)))


# Times. Those inside a file come first, as a copy may have the modification time of the copying.


def _newest(dumps: Sequence[Path]) -> tuple[Path, _Moment]:
    return max(((it, _of_dump(it)) for it in dumps), key=lambda it: it[1])


def _of_dump(path: Path) -> _Moment:
    try:
        with path.open("rb") as file:
            return _of_snapshot(file)
    except PermissionError:
        changed_s = path.stat().st_mtime
        return _Moment(changed_s, changed_s)


def _of_snapshot(file: BinaryIO) -> _Moment:
    """Return the time of a dump: the second that Redis has noted in it.

    An export of eraft has no such time, so its modification time is used.
    """
    changed_s = os.fstat(file.fileno()).st_mtime
    if created_s := _created_s(file):
        lag_s = changed_s - created_s
        return _Moment(created_s, created_s + min(max(lag_s, 0), _SECOND_S), lag_s)
    return _Moment(changed_s, changed_s)


def _created_s(file: BinaryIO) -> int:
    return records.created_s(os.pread(file.fileno(), records.FIELDS_BYTES, 0))


def _of_log(path: Path, saved: _Moment | None = None) -> _Moment:
    """Return when an append-only file got its last write. `saved` is the dump beside it."""
    with ExitStack() as stack:
        try:
            files = [it.file for it in append_only.open_log(path, stack)]
        except (OSError, Damaged):  # an import of this file says what is wrong
            return _Moment(0, math.inf)
        inside = _inside(files)
        changed = [os.fstat(it.fileno()).st_mtime for it in files]
        base_lag_s = changed[0] - _created_s(files[0])
    latest_s = min(inside.latest_s, max(changed))
    if saved is None:
        return _Moment(inside.earliest_s, latest_s)
    # The contents decide if they show the log as newer, or if modification times were reset.
    if inside.earliest_s > saved.latest_s or saved.lag_s < -_SAVE_S:
        return inside
    # A part is older than the dump, so the parts were not copied with it: their times are true.
    if min(changed) < saved.earliest_s:
        return _Moment(max(changed), max(changed))
    if saved.lag_s < _SAVE_S and latest_s > saved.earliest_s + 2 * _SAVE_S:
        # The log was modified too late to be a copy that came with the dump.
        if len(files) == 1:
            return _Moment(saved.earliest_s, latest_s)
        # It is also too late to be a copy that came with its own base.
        if base_lag_s < _SAVE_S:
            return _Moment(latest_s, latest_s)
    return _Moment(inside.earliest_s, latest_s)


def _inside(files: Sequence[BinaryIO]) -> _Moment:
    """Return the bounds that the snapshot and the annotations in the parts give."""
    moment = _Moment(0, math.inf)
    for file in files:
        if size_bytes := os.fstat(file.fileno()).st_size:
            tail = os.pread(file.fileno(), _TAIL_BYTES, max(size_bytes - _TAIL_BYTES, 0))
            noted_s = max(map(int, _ANNOTATION.findall(tail)), default=0)
            earliest_s = max(moment.earliest_s, _created_s(file), noted_s)
            # Commands without annotations may have been written at any later time.
            is_last_time = noted_s or redis_files.kind_of(file) in (Kind.BASE, Kind.DUMP)
            moment = _Moment(
                earliest_s, earliest_s + _SECOND_S if earliest_s and is_last_time else math.inf
            )
    return moment
