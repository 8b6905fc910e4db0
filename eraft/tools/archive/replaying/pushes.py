"""All pushes to one list during a period, including those whose elements were popped since.

A restored moment has only the jobs that were waiting then. `eraft archive log --pushes` finds every
job that was pushed. The log alone does not show which pushes took effect, because it also has
repeated batches and aborted transactions. So the entries are replayed, and each push is wrapped in
the private command `_NOTED`, which records the push if it succeeds.

A replay starts from a *base*, which is a snapshot of one group. Its input is a *stretch*: that
base, and the archived log objects up to `last`. If the list's bucket moves, the search follows it
to the next group. `Replay.run_of` returns the bucket's state in a group, with the epoch of its last
move, and the other group (`peer`) of that move. The source of a move first stops serving the bucket
(FROZEN), and later hands it over for good (GONE).
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from types import GeneratorType
from typing import Final

from eraft._impl import hashing
from eraft.databases import TAGS
from eraft.shardkv import logged_commands
from eraft.shardkv.fiber import Steps
from eraft.shardkv.logged_commands import Command
from eraft.shardkv.ownership import SERVED, State
from eraft.shardkv.shard_state_machine import ShardStateMachine
from eraft.storage.replica_rows import ReplicaRows
from eraft.tools import times
from eraft.tools.archive.contents import Archive, Unrestorable
from eraft.tools.archive.objects import Base
from eraft.tools.archive.replaying import extraction
from eraft.tools.archive.replaying.machine import Replay, Scratch

_PUSHES: Final = frozenset((b"LPUSH", b"RPUSH", b"LPUSHX", b"RPUSHX"))
_NOTED: Final = b"_NOTED"
_SKEW_MS: Final = 1000
"""By its own clock, a move's target may begin to serve this long before the source has stopped."""

Push = tuple[int, list[bytes]]
"""The time, and the command."""


class _NotingMachine(ShardStateMachine):
    """A state machine that also knows `_NOTED`. It collects the successful pushes in `noted`."""

    def __init__(self, rows: ReplicaRows) -> None:
        super().__init__(rows)
        self.noted: list[list[bytes]] = []
        # `_others` is the base class's table of further commands, by their names.
        self._others[_NOTED] = self._note

    def _note(self, args: list[bytes]) -> Steps:
        reply = self._execute(args[1:])
        # A command that takes several turns returns a generator.
        if type(reply) is GeneratorType:
            reply = yield from reply
        if type(reply) is int and reply > 0:
            self.noted.append(args[1:])
        return reply


def between(
    scratch: Scratch, database: int | None, key: bytes, from_ms: int, to_ms: int
) -> Iterator[Push]:
    """Yield the pushes to a key in their order, from each group that has had it in turn.

    Raise Unrestorable on reaching a time at which the archive lacks the key's group.
    """
    archive = scratch.archive
    stored = key if database is None else TAGS[database] + key

    def wrapped(command: Command) -> list[bytes] | None:
        is_push = command.args[0] in _PUSHES and command.args[1] == stored
        return [_NOTED, *command.args] if is_push else None

    note = partial(logged_commands.replace, new_args=wrapped)
    bucket = hashing.bucket_of(stored)
    # A base taken at `from_ms` may already contain pushes of that millisecond, so the replay begins
    # one earlier. That is impossible if a gap ends at `from_ms`.
    ends_gap = any(it.after_ms == from_ms for it in archive.gaps)
    base_ms = from_ms if ends_gap else from_ms - 1
    # `served_ms` is the last time at which some group is known to have served the bucket. Each
    # group is replayed from its newest base that is not later than `base_ms`.
    served_ms = base_ms
    # This replay only finds the group that had the bucket at the start.
    ((replay, _),) = extraction.shares(scratch, extraction.at(scratch, base_ms, bucket))
    gid = replay.gid
    # Only a move of this epoch or a later one takes the bucket away from `gid`. An old base may
    # still show an earlier move away from that group.
    epoch = replay.run_of(bucket).epoch
    # By group: the history and the index of the last entry that was searched for pushes. The number
    # of the history rises when a recovery makes the group use its indexes again.
    applied = dict[int, tuple[int, int]]()
    while True:
        replay.discard()
        end_ms, why_early = _end_of(archive, gid, served_ms, to_ms)
        if end_ms < served_ms:
            raise why_early
        last = archive.stretch_at(gid, end_ms).last
        base_ms = max(base_ms, served_ms - _SKEW_MS)
        stretch = archive.stretch_before(archive.header(last), gid, partial(_is_after, base_ms))
        replay = Replay(scratch, stretch, _NotingMachine)
        machine = replay.machine
        run = replay.run_of(bucket)
        assert isinstance(machine, _NotingMachine), "the replay has made it"
        for entry in replay.entries():
            if entry.time_ms > end_ms or (run.state is State.GONE and run.epoch >= epoch):
                break
            if run.state in SERVED:
                served_ms = max(served_ms, entry.time_ms)
            position = entry.track.history, entry.entry_index
            is_new = entry.time_ms >= from_ms and position > applied.get(gid, ())
            if is_new:  # a bucket can return to a group, whose entries are then replayed again
                applied[gid] = position
            replay.apply(entry, note if is_new and stored in entry.payload else None)
            for name, _, *elements in machine.noted:
                yield entry.time_ms, [name.removesuffix(b"X"), key, *elements]
            machine.noted.clear()
            run = replay.run_of(bucket)
        has_left = run.state in (State.FROZEN, State.GONE) and run.epoch >= epoch
        # The group's archive may end early only if the bucket is GONE by then. The move of a FROZEN
        # bucket can still be cancelled, so the group may have taken later pushes.
        if end_ms < to_ms and not (has_left and run.state is State.GONE):
            raise why_early
        if not has_left:
            return
        gid = run.peer
        # The move that has brought the bucket to the next group must not count as its departure.
        epoch = run.epoch + 1


def _is_after(time_ms: int, base: Base) -> bool:
    return base.time_ms > time_ms


def _end_of(archive: Archive, gid: int, from_ms: int, to_ms: int) -> tuple[int, Unrestorable]:
    """Return how far a group is archived in a period, and the error if more is needed."""
    for gap in (it for it in archive.gaps_within(from_ms, to_ms) if it.gid == gid):
        return gap.before_ms, Unrestorable(
            f"group {gid} has a gap from {times.shown(gap.before_ms)} to"
            f" {times.shown(gap.after_ms)}: ask for the times before and after it separately"
        )
    until = times.shown(archive.newest.archived_ms)
    why = Unrestorable(f"the archive has all groups only up to {until}: ask for less")
    return min(to_ms, archive.newest.track(gid).covered_ms), why
