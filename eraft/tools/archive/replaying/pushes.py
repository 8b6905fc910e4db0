"""The pushes to a list that have taken effect, although no moment has had them all in it.

The log alone does not tell them: it also has repeated batches, and transactions that were aborted.
So they are replayed, each within a command that notes its reply.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterator
from functools import partial
from types import GeneratorType
from typing import Final

from eraft.databases import TAGS
from eraft.shardkv import logged_commands
from eraft.shardkv.fiber import Steps
from eraft.shardkv.logged_commands import Command
from eraft.shardkv.shard_state_machine import ShardStateMachine
from eraft.storage.replica_rows import ReplicaRows
from eraft.tools import times
from eraft.tools.archive.contents import Unrestorable
from eraft.tools.archive.replaying import commands
from eraft.tools.archive.replaying.machine import Replay, Scratch

_PUSHES: Final = frozenset((b"LPUSH", b"RPUSH", b"LPUSHX", b"RPUSHX"))
_NOTED: Final = b"_NOTED"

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
    """Yield the pushes to a key in their order; Unrestorable if some may be in a gap."""
    archive = scratch.archive
    if to_ms > archive.newest.archived_ms:
        until = times.shown(archive.newest.archived_ms)
        raise Unrestorable(f"the archive has all groups only up to {until}: ask for less")
    for gid, before_ms, after_ms in archive.gaps_within(from_ms, to_ms):
        raise Unrestorable(
            f"group {gid} has a gap from {times.shown(before_ms)} to {times.shown(after_ms)}:"
            " ask for the times before and after it separately"
        )
    wanted = commands.Filter(from_ms, to_ms, database, key, _PUSHES)
    spans: dict[int, tuple[int, int]] = {}
    for write in commands.writes(archive, wanted):
        gid = write.position.gid
        spans[gid] = spans.get(gid, (write.time_ms,))[0], write.position.entry_index
    stored = key if database is None else TAGS[database] + key
    of_groups = [_of_group(scratch, gid, stored, *span) for gid, span in spans.items()]
    for time_ms, args in heapq.merge(*of_groups, key=lambda it: it[0]):
        yield time_ms, [args[0].removesuffix(b"X"), key, *args[2:]]


def _of_group(scratch: Scratch, gid: int, key: bytes, from_ms: int, last: int) -> Iterator[Push]:
    def wrapped(command: Command) -> list[bytes] | None:
        is_push = command.args[0] in _PUSHES and command.args[1] == key
        return [_NOTED, *command.args] if is_push else None

    archive = scratch.archive
    history = archive.first_with(lambda it: it.track(gid).time_ms >= from_ms) or archive.newest
    end = archive.last_without(lambda it: it.track(gid).history > history.track(gid).history)
    assert end is not None, "the history has an object"
    stretch = archive.stretch_before(end, gid, lambda it: it.time_ms >= from_ms)
    replay = Replay(scratch, stretch, _NotingMachine)
    machine = replay.machine
    assert isinstance(machine, _NotingMachine), "the replay has made it"
    for entry in replay.entries():
        may_push = entry.time_ms >= from_ms and key in entry.payload
        replay.apply(
            entry, partial(logged_commands.replace, new_args=wrapped) if may_push else None
        )
        yield from ((entry.time_ms, it) for it in machine.noted)
        machine.noted.clear()
        if entry.entry_index == last:
            return
