"""The clients' writes in an archive, and the positions before which a group can be cut.

`eraft archive log` lists these writes, so that an operator can find a mistake such as a FLUSHALL.
The position of a write tells `eraft archive extract --before` where to end its replay. The entries
are only parsed here, and not applied.

A logged command may contain others: a relayed batch, a transaction, an idempotent request, or a
request of a restore. `Command.within` lists those around a command, the outermost first. A restore
of one database begins when it raises the *fence*, which keeps that database's clients out.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final, NamedTuple

from eraft import databases
from eraft.node.replica.skipped_commands import Position
from eraft.raft.kinds import COMMANDS
from eraft.shardkv import batches, fence, flushes, logged_commands
from eraft.shardkv.command_table import tags, validation
from eraft.shardkv.command_table.specs import ALL_COMMANDS
from eraft.shardkv.handlers import WRITES
from eraft.shardkv.logged_commands import Command
from eraft.shardkv.moves import bucket_transfer
from eraft.shardkv.replay import REPLAY
from eraft.tools.archive.contents import Archive, Entry, entries_of

RESTORE: Final = b"ERAFT.REPLAY"
"""The name under which a whole restore into one database is listed."""
NAMES: Final = frozenset(it.partition(b"|")[0] for it in (*WRITES, *flushes.NAMES, RESTORE))
"""The names of the commands that are listed."""

_LOGGED_AS: Final = {**dict.fromkeys(flushes.NAMES, b"FLUSH"), RESTORE: fence.NAME}
_HELD_WRITES: Final = 100_000
"""At most this many writes wait for a group that is behind, in order to be sorted by time."""
_ONE_FLUSH_MS: Final = 15_000
"""Within this time, the flushes of a client's FLUSHALL reach all groups."""


class Write(NamedTuple):
    """A logged command of a client. It may have failed, or have been logged twice."""

    time_ms: int
    position: Position
    """The position of the command, or of the start of the transaction or script that has it."""
    number: int
    """The number of the command itself in its entry. `position` may have an earlier one."""
    database: int | None
    """None in cluster mode, and for all databases."""
    args: list[bytes]
    """The command as the client has sent it."""
    sender: flushes.Sender | None
    """The sender that a logged flush names. It is None for other commands."""
    node: int
    """The node that has relayed it, 0 if that is unknown."""


@dataclass(frozen=True, slots=True)
class Filter:
    """The writes that are wanted."""

    from_ms: int
    to_ms: int
    database: int | None = None
    key: bytes | None = None
    """Flushes and restores count as writes of any key."""
    names: frozenset[bytes] = frozenset()
    """The names of the wanted commands; empty for all."""

    def may_be_in(self, data: bytes) -> bool:
        """Return False if these encoded commands surely contain no wanted write."""
        names = [_LOGGED_AS.get(it, it) for it in self.names]
        keys = (self.key or b"", *_LOGGED_AS.values())
        return any(it in data for it in keys) and (not names or any(it in data for it in names))


def boundary_before(command: Command) -> Command:
    """Return the command itself, or the outermost one around it that is atomic.

    A batch with replies has only the writes of scripts, and does not show where one ends.
    """
    # The last of a batch's `args` has its replies, if the leader has executed it on a write set.
    atomic = (it for it in command.within if it.args[0] != batches.BATCH or it.args[-1])
    return next(atomic, command)


def writes(archive: Archive, wanted: Filter) -> Iterator[Write]:
    """Yield writes by their time. A FLUSHALL comes once, unless one database is wanted."""
    # A FLUSHALL is logged once for each database, or in cluster mode for each group. By sender: the
    # time of its last FLUSHALL, and the databases or groups that it has reached. A second flush of
    # the same one belongs to a new FLUSHALL.
    flushed: dict[flushes.Sender, tuple[int, set[object]]] = {}
    for write in _in_order(archive, wanted):
        sender = write.sender
        if sender and sender.command == flushes.FLUSHALL and wanted.database is None:
            part = write.position.gid if write.database is None else write.database
            time_ms, parts = flushed.get(sender, (0, set()))
            if write.time_ms - time_ms < _ONE_FLUSH_MS and part not in parts:
                parts.add(part)
                continue
            flushed[sender] = write.time_ms, {part}
            write = write._replace(database=None)
        yield write


def _in_order(archive: Archive, wanted: Filter) -> Iterator[Write]:
    """Yield the wanted writes of all groups, sorted by their time."""
    early = archive.last_without(lambda it: any(t.time_ms >= wanted.from_ms - 1 for t in it.tracks))
    first = early.sequence + 1 if early else archive.first  # which may be missing
    last = archive.first_with(lambda it: it.archived_ms > wanted.to_ms) or archive.newest
    is_standalone = archive.newest.mode == databases.STANDALONE
    held = list[Write]()
    for found in archive.read_all(first, last.sequence):
        blobs = found.sections()[0]
        for track in found.header.tracks:
            if track.count and wanted.may_be_in(blobs[track.gid]):
                for entry in entries_of(track, blobs[track.gid]):
                    for write in _writes_of(entry, wanted, is_standalone):
                        heapq.heappush(held, write)
        # All groups are archived up to `archived_ms`, so no later object has an earlier write.
        while held and (held[0].time_ms < found.header.archived_ms or len(held) > _HELD_WRITES):
            yield heapq.heappop(held)
    yield from sorted(held)


def _is_restore(command: Command) -> bool:
    return command.args[0] == REPLAY and command.args[1] in fence.KEYS


def _raises_fence(command: Command) -> bool:
    if not _is_restore(command):
        return False
    expected, wanted = map(fence.Fence, command.args[2:])
    return wanted.is_up and not expected.is_up


def _writes_of(entry: Entry, wanted: Filter, is_standalone: bool) -> Iterator[Write]:
    if entry.kind != COMMANDS or not wanted.from_ms <= entry.time_ms <= wanted.to_ms:
        return
    if not wanted.may_be_in(entry.payload) or bucket_transfer.moves_buckets(entry.payload):
        return
    for command in logged_commands.numbered(entry.payload):
        args = [RESTORE] if _raises_fence(command) else command.args
        name = args[0].partition(b"|")[0]
        if name not in NAMES or any(map(_is_restore, command.within)):
            continue
        spec = ALL_COMMANDS[args[0]] if args[0] in WRITES else None
        keys = validation.keys_of(spec, args) if spec else []
        # The database shows in the tag of a key, or in the first argument of a containing command.
        named = (
            [*keys, *(it.args[1] for it in (*command.within, command) if it.commands is not None)]
            if is_standalone
            else []
        )
        database = next((it[0] for it in map(databases.split_key, named) if it), None)
        tag = b"" if database is None else databases.TAGS[database]
        sender = flushes.sender_of(args)
        # Rebuild the command as the client has sent it, with no tags in its keys.
        sent = [
            sender.command if sender else name,
            *(tags.remove(spec, args, tag)[1:] if spec else ()),
        ]
        if (
            (wanted.names and wanted.names.isdisjoint((name, sent[0])))
            or (spec and wanted.key is not None and tag + wanted.key not in keys)
            or (wanted.database is not None and database not in (None, wanted.database))
        ):
            continue
        batch = next((it for it in command.within if it.args[0] == batches.BATCH), None)
        node = batches.ID.unpack(batch.args[2])[0] if batch else 0
        position = Position(entry.track.gid, entry.entry_index, boundary_before(command).number)
        yield Write(entry.time_ms, position, command.number, database, sent, sender, node)
