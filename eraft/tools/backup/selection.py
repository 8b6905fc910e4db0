"""The part of a backup that a restore loads, and the keys of the cluster that it replaces.

`Selection` holds the flags of a partial restore, and filters and rewrites the backup's commands.
`Tally` counts the keys for the summary, and `Needs` collects what the cluster is checked for before
any key is deleted.

A *marker* is a key that shows a cluster as half restored. Markers are never taken from a backup.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from functools import cached_property

from eraft._impl import hashing
from eraft._impl import row_codec as codec
from eraft.databases import TAGS
from eraft.shardkv.glob_patterns import Pattern
from eraft.shardkv.types import pieces, row_commands
from eraft.tools.backup import group_copies, markers
from eraft.tools.backup.command_reader import Command
from eraft.tools.cluster_client.nodes import Nodes


@dataclass(frozen=True)
class Selection:
    """Some keys of a backup, and where they go."""

    database: int | None = None
    """The database that is taken from the backup. None for all, and in cluster mode."""
    into: int | None = None
    """The database of the cluster that gets the keys."""
    match: bytes = b"*"
    shift_ms: int = 0
    """What is added to each expiry time."""

    @cached_property
    def _pattern(self) -> Pattern:
        return Pattern(self.match)

    def of(self, batches: Iterable[list[Command]]) -> Iterator[list[Command]]:
        """Yield the selected commands of a backup, as they are sent."""
        tag = _tag(self.database)
        for commands in batches:
            yield [self._moved(it) for it in commands if self._has(tag, it.key)]

    def deletions(self, nodes: Nodes) -> Iterator[Command]:
        """Yield a DEL for each key of the cluster that is selected, or is a marker."""
        tag = _tag(self.into)
        for data in group_copies.deletions(nodes, self.into):
            for args in row_commands.split(data):
                if self._has(tag, args[1]) or markers.is_marker(args[1]):
                    yield Command(args[1], row_commands.encode(args))

    def _has(self, tag: bytes, key: bytes) -> bool:
        pattern = self._pattern
        is_candidate = key.startswith(tag) and not markers.is_marker(key)
        return is_candidate and (pattern.matches_all or pattern.matches(key[len(tag) :]))

    def _moved(self, command: Command) -> Command:
        """Return a command with its expiry times shifted, and with the tag of its new database."""
        key = command.key
        data = row_commands.shifted(command.data, self.shift_ms)
        if self.into != self.database:
            key = _tag(self.into) + key.removeprefix(_tag(self.database))
            (args,) = row_commands.split(data)
            data = row_commands.encode([args[0], key, *args[2:]])
        return command._replace(key=key, data=data)


@dataclass(slots=True)
class Tally:
    """The size of a selection."""

    now_ms: int
    keys: int = 0
    expired: int = 0
    """Those of the keys whose time to live has run out since the backup."""
    bucket_bytes: Counter[int] = field(default_factory=Counter)

    def count(self, batches: Iterable[list[Command]]) -> Iterator[list[Command]]:
        """Yield the batches, and count them."""
        for commands in batches:
            for command in commands:
                self.bucket_bytes[hashing.bucket_of(command.key)] += len(command.data)
                if command.ends_key:
                    self.keys += 1
                    if 0 < _expiry_ms(command) <= self.now_ms:
                        self.expired += 1
            yield commands


@dataclass(slots=True)
class Needs:
    """The room, the limits and the permissions that a selection takes."""

    bucket_bytes: Counter[int] = field(default_factory=Counter)
    key_bytes: int = 0
    """The size of the longest key."""
    value_bytes: int = 0
    """The size of the longest argument."""
    samples: dict[bytes, bytes] = field(default_factory=dict)
    """The shortest command of each name, with which the user's permissions are tested."""

    def add(self, commands: list[Command]) -> None:
        """Take some more commands."""
        for key, data, *_ in commands:
            self.bucket_bytes[hashing.bucket_of(key)] += len(data)
            self.key_bytes = max(self.key_bytes, len(key))
            for args in row_commands.split(data):
                self.value_bytes = max(self.value_bytes, *map(len, args))
                self.samples[args[0]] = min(self.samples.get(args[0], data), data, key=len)


def _tag(database: int | None) -> bytes:
    return b"" if database is None else TAGS[database]


def _expiry_ms(command: Command) -> int:
    """Return when the key expires that a command of a backup completes, 0 for never."""
    if command.data.startswith(b"*3\r\n$3\r\n"):  # a plain SET, as most are
        return 0
    (args,) = row_commands.split(command.data)
    # ERAFT.FILL key type offset PXAT time ...: the last piece of a collection that expires.
    if args[0] == pieces.FILL:
        return int(args[5]) if args[4] == pieces.AT else 0
    # ERAFT.RESTORE key row: the header of the stored row has the expiry time.
    if args[0] == row_commands.RESTORE:
        return codec.decode_header(args[2])[2]
    return int(args[4]) if args[3:4] == [pieces.AT] and args[4].isdigit() else 0
