"""Extraction: the state of all groups at one moment, and the buckets that each gives to a backup.

`eraft archive extract` calls `at`, `latest` or `before` to replay the groups, and then `shares`.

Each group's log is cut exactly, but two groups agree only within the skew of their clocks. So a
bucket that was moving may be served by two groups, or by none. If two serve it, it is taken from
the one with the later epoch. If none does, it is taken from the source of the move, as it was when
it was frozen there. No client can write to it before the target serves it.

A replay applies a *stretch*: a snapshot of a group (a *base*), and the archived entries after it. A
*track* says how far a group is archived. A `Run` is a range of buckets that have the same state in
a group, with the epoch of their last move and the other group (`peer`) of that move. In the source
of a move, buckets go from EXPORTING (still served) to FROZEN, and then to GONE.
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
"""A group counts as *behind* if its archive ends more than this before the wanted moment."""


class Share(NamedTuple):
    """A replayed group, and a byte for each bucket: 1 if the backup takes it from that group."""

    replay: Replay
    buckets: bytes


@dataclass(slots=True)
class Moment:
    """A moment that is to be restored, with the groups that are replayed up to it."""

    time_ms: int
    bucket: int | None
    """The only bucket that is wanted, None for all."""
    pending: dict[int, tuple[Stretch, Callable[[Replay], None]]] = field(default_factory=dict)
    """By group that is not replayed yet: its stretch, and the call that applies its entries."""
    replays: dict[int, Replay] = field(default_factory=dict)
    """The finished replays, by group."""
    lacking: dict[int, Unrestorable] = field(default_factory=dict)
    """Why each other group cannot be replayed. That matters only if it had buckets."""
    ends_ms: dict[int, int] = field(default_factory=dict)
    """By group: the time at which its archive ends, if that may be before the moment."""
    exact_gid: int = 0
    """The group that is cut before a command (`before`), 0 if all are cut at a time."""
    is_latest: bool = False
    """Whether each group is replayed to the end of its archive (`latest`)."""


class _Progress:
    """Reports one rising share for all passes over an archive, in place of a share of each."""

    def __init__(self, archive: Archive) -> None:
        self._share = 0.0
        self._objects_left = 0
        self._report, archive.on_read = archive.on_read, self._on_read

    def expect(self, stretches: Iterable[Stretch]) -> None:
        """Spread the rest of the bar over these stretches. A tenth is left for a further pass."""
        objects = sum(it.pieces + last + 1 - it.sequence for _, it, last in stretches)
        self._objects_left = objects + objects // 9 + 1

    def _on_read(self, size_bytes: int, _share: float) -> None:
        if self._objects_left:
            self._share += (1 - self._share) / self._objects_left
            self._objects_left -= 1
        self._report(size_bytes, self._share)


def at(scratch: Scratch, time_ms: int, bucket: int | None = None) -> Moment:
    """Replay all writes that were acknowledged before a moment, and none that began after it."""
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
        # The group's present history has no base yet, so its last moment is in an earlier one.
        if track.base is None:
            _cut_at(scratch, moment, track.gid, max(track.covered_ms, 1))
        else:
            stretch = Stretch(track.gid, track.base, archive.newest.sequence)
            moment.pending[track.gid] = stretch, Replay.run
    return _replayed(scratch, moment)


def before(
    scratch: Scratch, position: Position, history: int | None = None, bucket: int | None = None
) -> Moment:
    """Replay a group up to a command, and the others up to its time.

    A group begins a new *history* at a recovery, and may then use an index again. `history` chooses
    among such entries.
    """
    archive = scratch.archive
    gid, index, number = position
    header, entry = _find(archive, position, history)
    later = _numbers_from(entry, position)

    def cut(replay: Replay) -> None:
        replay.run_through(index - 1)
        # The later commands are skipped, so the archived digest of the whole entry is dropped.
        if number > 1:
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
    found = {entry.track.history: (header, entry) for header, entry in entries if entry.time_ms}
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
    """Plan the replay of a group up to a time, or note why the archive cannot provide it."""
    try:
        stretch = scratch.archive.stretch_at(gid, time_ms)
    except Unrestorable as why:
        moment.lacking[gid] = why
        return
    moment.pending[gid] = stretch, lambda replay: replay.run(lambda it: it.time_ms > time_ms)


def _replayed(scratch: Scratch, moment: Moment) -> Moment:
    """Replay the pending groups.

    If only one bucket is wanted, begin with the group whose base has it, and follow its moves until
    a replayed group serves it.
    """
    pending = moment.pending
    bucket = moment.bucket
    progress = _Progress(scratch.archive)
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
            # The other group of the bucket's last move comes next if it may have the bucket, or if
            # its cut is the exact one, which takes precedence.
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
    # A 1 for each wanted bucket that no group has provided yet.
    left = bytearray(moment.bucket in (None, it) for it in range(BUCKETS))
    found = dict[Replay, bytearray]()
    for replay, run in sorted(_holdings(moment), key=partial(_precedence, moment), reverse=True):
        span = slice(run.start, run.end + 1)
        if 1 not in left[span]:
            continue
        if run.state not in SERVED and run.peer not in moment.replays and not moment.is_latest:
            # The target of the move is not replayed, and may have served these buckets for long.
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
    """Yield the ranges of buckets that each group has, or has had."""
    for replay in moment.replays.values():
        runs = replay.machine.ownership.runs
        yield from ((replay, it) for it in runs if it.state not in (State.NONE, State.IMPORTING))


def _precedence(moment: Moment, holding: tuple[Replay, Run]) -> tuple[bool, bool, int, bool]:
    """Return the rank of a group's range. A bucket is taken from the highest that has it."""
    replay, run = holding
    is_exact = replay.gid == moment.exact_gid and run.state in SERVED
    return is_exact, run.state is not State.GONE, run.epoch, run.state is State.OWNED


def _before_release(scratch: Scratch, replay: Replay, run: Run) -> Replay | None:
    """Replay a group up to just before it deleted a range that had moved away, if possible."""
    archive = scratch.archive
    stretch = replay.stretch
    while True:
        earlier = Replay(scratch, stretch)
        # A base in which the range is already GONE is too late, so the one before it is tried.
        if earlier.machine.ownership.within(run.start, run.end) != [run]:
            break
        earlier.discard()
        try:
            last = archive.header(stretch.last)
            stretch = archive.stretch_before(last, replay.gid, _is_from(stretch.base))
        except Unrestorable:
            return None
    # This logged command ends the move in its source, and deletes the range there.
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
    """Return a test for this base and all later ones."""
    return lambda other: other.index >= base.index


def _why_lacking(scratch: Scratch, moment: Moment) -> Unrestorable:
    """Return the error for buckets that no replayed group provides."""
    newest = scratch.archive.newest
    # Groups that were removed later come last, as they are less likely to have had the buckets.
    for gid in sorted(moment.lacking, key=lambda it: newest.track(it).is_removed):
        return moment.lacking[gid]
    return Unrestorable(
        f"at {times.shown(moment.time_ms)} some {databases.parts_of(newest.mode)} were in a group"
        " that the archive lacks: try a few seconds earlier or later"
    )
