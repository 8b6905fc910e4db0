"""The state of all groups at one moment, and the buckets that each contributes to a backup.

Each group is cut exactly, but two groups agree only within the skew of their clocks. So a bucket
that was moving may be served by two groups, or by none. Of two, the later epoch counts. If there
is none, the source has it as it was frozen: nothing is written before the target serves it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final, NamedTuple

from eraft import databases
from eraft.node.replica.skipped_commands import Position
from eraft.raft.kinds import COMMANDS
from eraft.shardkv import logged_commands
from eraft.shardkv.ownership import SERVED, Run, State
from eraft.tools import times
from eraft.tools.archive.contents import Archive, Entry, Stretch, Unrestorable
from eraft.tools.archive.objects import Base, Header, Skip
from eraft.tools.archive.replaying.commands import boundary_before
from eraft.tools.archive.replaying.machine import Replay, Scratch
from eraft.types import BUCKETS

BEHIND_MS: Final = 3000
"""A group whose archive ends so much earlier than another's is behind."""


class Share(NamedTuple):
    """A state, and 1 for each bucket that is taken from it."""

    replay: Replay
    buckets: bytes


@dataclass(slots=True)
class Moment:
    """The replayed groups."""

    time_ms: int
    bucket: int | None
    """The only one that is wanted, None for all."""
    pending: dict[int, tuple[Stretch, Callable[[Replay], None]]] = field(default_factory=dict)
    """By group that is not replayed yet: its stretch, and the call that applies its entries."""
    replays: dict[int, Replay] = field(default_factory=dict)
    """By group."""
    lacking: dict[int, Unrestorable] = field(default_factory=dict)
    """Why the others are not there. That matters only if they had buckets."""
    ends_ms: dict[int, int] = field(default_factory=dict)
    """The groups that are archived only up to an earlier time."""
    exact_gid: int = 0
    """The group that is cut before a command."""
    is_latest: bool = False


class _Progress:
    """Reports one rising share for all passes over an archive, in place of a share of each."""

    def __init__(self, archive: Archive) -> None:
        self._share, self._objects_left = 0.0, 0
        self._report, archive.on_read = archive.on_read, self._on_read

    def expect(self, stretches: Iterable[Stretch]) -> None:
        """Spread the rest of the bar over these, but for a tenth: a move may add another pass."""
        objects = sum(it.pieces + last + 1 - it.sequence for _, it, last in stretches)
        self._objects_left = objects + objects // 9 + 1

    def _on_read(self, size_bytes: int, _share: float) -> None:
        if self._objects_left:
            self._share += (1 - self._share) / self._objects_left
            self._objects_left -= 1
        self._report(size_bytes, self._share)


def at(scratch: Scratch, time_ms: int, bucket: int | None = None) -> Moment:
    """Replay all writes that were acknowledged before a moment, and none that began behind it."""
    moment = Moment(time_ms, bucket)
    for track in scratch.archive.newest.tracks:
        _cut_at(scratch, moment, track.gid, time_ms)
    return _replayed(scratch, moment)


def latest(scratch: Scratch, bucket: int | None = None) -> Moment:
    """Replay each group as far as it is archived."""
    archive = scratch.archive
    tracks = [it for it in archive.newest.tracks if not it.is_removed]
    moment = Moment(max((it.covered_ms for it in tracks), default=0), bucket, is_latest=True)
    for track in tracks:
        moment.ends_ms[track.gid] = track.covered_ms
        if track.base is None:
            _cut_at(scratch, moment, track.gid, max(track.covered_ms, 1))
        else:
            stretch = Stretch(track.gid, track.base, archive.newest.sequence)
            moment.pending[track.gid] = stretch, Replay.run
    return _replayed(scratch, moment)


def before(
    scratch: Scratch, position: Position, history: int | None = None, bucket: int | None = None
) -> Moment:
    """Replay a group up to a command, and the others up to its time."""
    archive, (gid, index, number) = scratch.archive, position
    header, entry = _find(archive, position, history)
    later = _numbers_from(entry, position)

    def cut(replay: Replay) -> None:
        replay.run_through(index - 1)
        if number > 1:  # the digest of the object is that behind the whole entry
            skips = (*entry.track.skips, *(Skip(index, it) for it in later))
            replay.apply(entry._replace(track=replace(entry.track, digest=None, skips=skips)))

    moment = Moment(entry.time_ms, bucket, exact_gid=gid)
    moment.pending[gid] = archive.stretch_before(header, gid, lambda it: it.index >= index), cut
    for track in archive.newest.tracks:
        time_ms = entry.time_ms - 1  # the other flushes of a FLUSHALL may have the same time
        if 0 < track.covered_ms < time_ms and not track.is_removed:
            time_ms = moment.ends_ms[track.gid] = track.covered_ms
        if track.gid != gid:
            _cut_at(scratch, moment, track.gid, time_ms)
    return _replayed(scratch, moment)


def _find(archive: Archive, position: Position, history: int | None) -> tuple[Header, Entry]:
    """Return the entry of a position. A recovery uses indexes again, so there can be several."""
    gid, index, _ = position
    entries = archive.entries_at(gid, index, history)
    found = {it[1].track.history: it for it in entries if it[1].time_ms}
    if history in found:
        return found[history]
    if not found:
        return archive.find_entry(gid, index)
    if history is None and len(found) == 1:
        return found.popitem()[1]
    flags = (f"--history {it} for {times.shown(entry.time_ms)}" for it, (_, entry) in found.items())
    why = "was used again after a recovery" if history is None else "is not in that history"
    raise Unrestorable(f"{position} {why}: give {', or '.join(flags)}")


def _numbers_from(entry: Entry, position: Position) -> range:
    """Return the numbers of a command and of those behind it, if its entry can be cut there."""
    commands = [*logged_commands.numbered(entry.payload)] if entry.kind == COMMANDS else []
    if position.number > len(commands):
        raise Unrestorable(f"entry {position.entry_index} has no command {position.number}")
    boundary = boundary_before(commands[position.number - 1]).number
    if boundary != position.number:
        raise Unrestorable(
            f"{position} is within a transaction or a script: give"
            f" {position._replace(number=boundary)}, where that begins"
        )
    return range(position.number, len(commands) + 1)


def _cut_at(scratch: Scratch, moment: Moment, gid: int, time_ms: int) -> None:
    try:
        stretch = scratch.archive.stretch_at(gid, time_ms)
    except Unrestorable as why:
        moment.lacking[gid] = why
        return
    moment.pending[gid] = stretch, lambda replay: replay.run(lambda it: it.time_ms > time_ms)


def _replayed(scratch: Scratch, moment: Moment) -> Moment:
    """Replay all groups, or follow one bucket from the base that has it until a group serves it."""
    pending, bucket, progress = moment.pending, moment.bucket, _Progress(scratch.archive)
    gids = [*pending]
    if bucket is not None:
        gids.sort(key=lambda it: -scratch.epoch_in_base(pending[it][0], bucket))
    while gids:
        progress.expect(pending[it][0] for it in (gids if bucket is None else gids[:1]))
        stretch, cut = pending.pop(gids.pop(0))
        moment.replays[stretch.gid] = replay = Replay(scratch, stretch)
        cut(replay)
        replay.write()
        if bucket is not None:
            run = replay.run_of(bucket)
            if run.peer in gids and (run.state is not State.OWNED or run.peer == moment.exact_gid):
                gids.insert(0, gids.pop(gids.index(run.peer)))
            elif any(_is_holder(moment, it, bucket) for it in moment.replays.values()):
                break
    return moment


def _is_holder(moment: Moment, replay: Replay, bucket: int) -> bool:
    """Return whether a group serves a bucket. One that is behind may have handed it over since."""
    behind_ms = moment.time_ms - moment.ends_ms.get(replay.gid, moment.time_ms)
    tolerated_ms = BEHIND_MS if moment.is_latest else 0  # no two groups end at the same time
    return behind_ms <= tolerated_ms and replay.run_of(bucket).state in SERVED


def shares(scratch: Scratch, moment: Moment) -> list[Share]:
    """Return states that together have each wanted bucket once; raises Unrestorable."""
    left = bytearray(moment.bucket in (None, it) for it in range(BUCKETS))
    found = dict[Replay, bytearray]()
    for replay, run in sorted(_holdings(moment), key=partial(_precedence, moment), reverse=True):
        span = slice(run.start, run.end + 1)
        if 1 not in left[span]:
            continue
        if run.state not in SERVED and run.peer not in moment.replays and not moment.is_latest:
            # Their next group may have served them for long.
            raise moment.lacking.get(run.peer) or _why_lacking(scratch, moment)
        holder = replay if run.state is not State.GONE else _before_release(scratch, replay, run)
        if holder is not None:
            buckets = found.setdefault(holder, bytearray(BUCKETS))
            buckets[span] = map(max, buckets[span], left[span])
            left[span] = bytes(run.end + 1 - run.start)
    if 1 in left:
        raise _why_lacking(scratch, moment)
    return [Share(replay, bytes(buckets)) for replay, buckets in found.items()]


def _holdings(moment: Moment) -> Iterator[tuple[Replay, Run]]:
    """Yield the runs that a group has, or has had."""
    for replay in moment.replays.values():
        runs = replay.machine.ownership.runs
        yield from ((replay, it) for it in runs if it.state not in (State.NONE, State.IMPORTING))


def _precedence(moment: Moment, holding: tuple[Replay, Run]) -> tuple[bool, bool, int, bool]:
    replay, run = holding
    is_exact = replay.gid == moment.exact_gid and run.state in SERVED
    return is_exact, run.state is not State.GONE, run.epoch, run.state is State.OWNED


def _before_release(scratch: Scratch, replay: Replay, run: Run) -> Replay | None:
    """Return a group as it was before it deleted a run that it had handed over, if it did."""
    archive, stretch = scratch.archive, replay.stretch
    while True:
        earlier = Replay(scratch, stretch)
        if earlier.machine.ownership.within(run.start, run.end) != [run]:
            break
        earlier.discard()
        try:
            last = archive.header(stretch.last)
            stretch = archive.stretch_before(last, replay.gid, _is_from(stretch.base))
        except Unrestorable:
            return None
    release = [b"_RELEASE", b"%d" % run.epoch]

    def stops(entry: Entry) -> bool:
        if entry.entry_index > replay.index:
            return True
        commands = logged_commands.numbered(entry.payload) if release[0] in entry.payload else ()
        return entry.kind == COMMANDS and any(it.args == release for it in commands)

    earlier.run(stops)
    earlier.write()
    states = {(it.state, it.epoch) for it in earlier.machine.ownership.within(run.start, run.end)}
    return earlier if states == {(State.FROZEN, run.epoch)} else None


def _is_from(base: Base) -> Callable[[Base], bool]:
    return lambda other: other.index >= base.index


def _why_lacking(scratch: Scratch, moment: Moment) -> Unrestorable:
    newest = scratch.archive.newest
    # Of a group that was removed later, it is less likely that it had the buckets.
    for gid in sorted(moment.lacking, key=lambda it: newest.track(it).is_removed):
        return moment.lacking[gid]
    return Unrestorable(
        f"at {times.shown(moment.time_ms)} some {databases.parts_of(newest.mode)} were in a group"
        " that the archive lacks: try a few seconds earlier or later"
    )
