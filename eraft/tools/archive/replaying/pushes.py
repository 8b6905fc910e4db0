"""The pushes to a list that have taken effect, although no moment has had them all in it.

The log alone does not tell them: it also has repeated batches, and transactions that were aborted.
So they are replayed, each within a command that notes its reply.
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
"""By its own clock, the target of a move may serve so long before the source has stopped."""

Push = tuple[int, list[bytes]]
"""The time, and the command."""


class _NotingMachine(ShardStateMachine):
    def __init__(self, rows: ReplicaRows) -> None:
        super().__init__(rows)
        self.noted: list[list[bytes]] = []
        self._others[_NOTED] = self._note

    def _note(self, args: list[bytes]) -> Steps:
        reply = self._execute(args[1:])
        if type(reply) is GeneratorType:
            reply = yield from reply
        if type(reply) is int and reply > 0:
            self.noted.append(args[1:])
        return reply


def between(
    scratch: Scratch, database: int | None, key: bytes, from_ms: int, to_ms: int
) -> Iterator[Push]:
    """Yield the pushes to a key in their order, from each group that has had it in turn.

    Raise Unrestorable on reaching a time of which the archive lacks that group.
    """
    archive, stored = scratch.archive, key if database is None else TAGS[database] + key

    def wrapped(command: Command) -> list[bytes] | None:
        is_push = command.args[0] in _PUSHES and command.args[1] == stored
        return [_NOTED, *command.args] if is_push else None

    note, bucket = partial(logged_commands.replace, new_args=wrapped), hashing.bucket_of(stored)
    # A base of the first millisecond may have pushes, but at the end of a gap there is no other.
    base_ms = served_ms = from_ms - all(it.after_ms != from_ms for it in archive.gaps)
    ((replay, _),) = extraction.shares(scratch, extraction.at(scratch, base_ms, bucket))
    gid, epoch, applied = replay.gid, replay.run_of(bucket).epoch, dict[int, tuple[int, int]]()
    while True:
        replay.discard()
        end_ms, why_early = _end_of(archive, gid, served_ms, to_ms)
        if end_ms < served_ms:
            raise why_early
        last, base_ms = archive.stretch_at(gid, end_ms).last, max(base_ms, served_ms - _SKEW_MS)
        stretch = archive.stretch_before(archive.header(last), gid, partial(_is_after, base_ms))
        replay = Replay(scratch, stretch, _NotingMachine)
        machine, run = replay.machine, replay.run_of(bucket)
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
        if end_ms < to_ms and not (has_left and run.state is State.GONE):
            raise why_early
        if not has_left:
            return
        gid, epoch = run.peer, run.epoch + 1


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
