"""The destination of an import, which takes the source's keys and sends them to the cluster.

The readers of files and of a running Redis all give their keys to a `Destination`. It adds the tag
of the target database to each key, batches small keys, and cuts large collections into *pieces*. A
key that exceeds eraft's limits is reported as left behind, and no part of it stays.

A string that is too large for one value is sent in pieces too, as a *paged string*. A `Cutter`
gathers the elements of one key, and returns a piece whenever one is full. Its `offset` is the
number of elements in the earlier pieces.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple, Protocol

from eraft import limits
from eraft.databases import DATABASES, STANDALONE, TAGS
from eraft.errors import ConfigError
from eraft.quoting import shown
from eraft.shardkv.types import pieces, row_commands, string_pieces
from eraft.shardkv.types.elements import CONSUMER, ENTRY, GROUP, Element
from eraft.shardkv.types.pieces import Cutter, Piece
from eraft.shardkv.types.value_types import HASH, PAGED_STRING, STREAM, TreeType
from eraft.tools.backup.collection_pieces import command_of
from eraft.tools.backup.command_reader import Command
from eraft.tools.cluster_client import admin
from eraft.tools.importer.left_behind import (
    CONFLICT,
    FIELD_TTLS,
    TOO_LARGE,
    LeftBehind,
    Reason,
    Unsupported,
)
from eraft.tools.importer.libraries import OwnLibraries

IMPORT_BATCH_BYTES = 1 * limits.MIB
"""Whole keys are sent together once they have this size."""


class Sender(Protocol):
    """The way of commands to the cluster: see `CommandSender`."""

    def max_value_bytes(self) -> int: ...
    def load_library(self, code: bytes) -> None: ...
    def send(self, commands: Sequence[Command]) -> None: ...
    def send_piece(self, piece: Command) -> int | None:
        """Return how many elements the key has now, if that is known at once."""


class _Nowhere(NamedTuple):
    """The sender of a destination that only reads its source."""

    value_bytes: int

    def max_value_bytes(self) -> int:
        return self.value_bytes

    def load_library(self, code: bytes) -> None:
        """Drop a library."""

    def send(self, commands: Sequence[Command]) -> None:
        """Drop whole keys."""

    def send_piece(self, piece: Command) -> None:
        """Drop a piece."""


class Destination:
    """Takes keys under their names in the source, and sends them in batches.

    Args:
        only: The source's only database to import; None for all.
        into: The database that gets it; None for that of the same number.
    """

    def __init__(
        self, sender: Sender, mode: str, only: int | None = None, into: int | None = None
    ) -> None:
        self.only = only
        self.max_value_bytes = sender.max_value_bytes()
        self.left = LeftBehind()
        self.keys = 0
        self.libraries = 0
        """How many keys and function libraries the cluster has acknowledged."""
        self.filled: set[int] = set()
        """The source's databases that `admit` has accepted."""
        self.own_libraries = OwnLibraries()
        self.is_upgraded = True
        """Whether the cluster takes paged strings, and fields that expire."""
        self.on_send: Callable[[int], None] = lambda _size_bytes: None
        """Called with the size of the commands that are sent, for a progress bar."""
        self._sender = sender
        self._mode = mode
        self._into = into
        self.tags = tags_of(mode, only, into)
        """The prefix of stored keys for each of the source's databases that is imported."""
        self._skipped: bytes | None = None
        """A key of an export that had a piece which was too large. Its later ones are dropped."""
        self.database = 0
        self._batch: list[Command] = []
        self._batch_bytes = 0

    def without_effect(self) -> Destination:
        """Return a new destination that takes the same keys as this one, but sends nothing."""
        made = Destination(_Nowhere(self.max_value_bytes), self._mode, self.only, self._into)
        made.is_upgraded = self.is_upgraded
        return made

    def select(self, database: int) -> None:
        """Set the source's database of the keys that follow."""
        self.database = database

    def admit(self, keys: int) -> bool:
        """Return whether the selected database is imported.

        If it is not, `keys` keys count as left behind, unless the user has chosen another database.
        """
        number = self.database
        if number in self.tags:
            self.filled.add(number)
            return True
        if self.only is None:
            advice = (
                f"eraft has {DATABASES} databases, so choose one with --database {number} --into N"
                if self._mode == STANDALONE
                else "cluster mode has one database, so import into a cluster of --mode standalone,"
                f" or add them to the other keys with --database {number} --merge"
            )
            self.left.add(Reason(f"in database {number}", advice), keys)
        return False

    def leave(self, key: bytes, reason: Reason) -> None:
        """Report a key of the selected database as not imported."""
        self.left.add_key(reason, self.database, key)

    def on_conflict(self, stored: bytes) -> None:
        """Called for a key that is being sent, if the cluster keeps another value for it."""
        ((database, tag),) = (it for it in self.tags.items() if stored.startswith(it[1]))
        self.left.add_key(CONFLICT, database, stored.removeprefix(tag))
        # The key is counted with the others when the sender returns.
        self.keys -= 1

    def add(self, command: Command) -> None:
        """Take a command of an export that makes a key, or a piece of one."""
        if command.key == self._skipped and not command.begins_key:
            return
        self._skipped = None
        is_large = len(command.data) > self.max_value_bytes
        args = next(row_commands.split(command.data)) if is_large else []
        if max(map(len, args), default=0) <= self.max_value_bytes:
            self._add(command)
        # The value is too large for a SET, so it becomes a paged string.
        elif args[0].upper() == b"SET" and len(args) == 3:
            self.add_string(command.key, args[2])
        elif args[0].upper() == b"SET" and len(args) == 5 and args[4].isdigit():
            self.add_string(command.key, args[2], int(args[4]), args[3])
        else:
            self._skipped = command.key
            self.leave(command.key, TOO_LARGE)
            if not command.begins_key and self._fits(command.key):
                self._remove_part(command.key)

    def _remove_part(self, key: bytes) -> None:
        """Delete a key of which only the first pieces were sent."""
        self._send_piece(Command(key, row_commands.encode([b"DEL", key]), begins_key=False))

    def _add(self, command: Command) -> None:
        if not self._fits(command.key):
            if command.ends_key:
                self.leave(command.key, TOO_LARGE)
        elif command.begins_key and command.ends_key:
            self._batch.append(self._tagged(command))
            self._batch_bytes += len(command.data)
            if self._batch_bytes >= IMPORT_BATCH_BYTES:
                self.flush()
        else:
            self._send_piece(command)
            if command.ends_key:
                self.keys += 1

    def add_string(
        self, key: bytes, value: bytes, time_ms: int = 0, end: bytes = pieces.AT
    ) -> None:
        """Take a string; its expiry time is as for `Cutter.finish`."""
        if len(value) <= self.max_value_bytes:
            expiry = (end, b"%d" % time_ms) if time_ms else ()
            self._add(Command(key, row_commands.encode([b"SET", key, value, *expiry])))
            return
        cutter = Cutter(key, PAGED_STRING)
        elements = ((b"%d" % at, it) for at, it in string_pieces.cut(value, 0, is_last=True))
        self.add_collection(cutter, elements, lambda: cutter.finish(time_ms, end))

    def add_collection(
        self, cutter: Cutter, elements: Iterable[Element], last: Callable[[], Piece | None]
    ) -> None:
        """Take a collection whole, or leave no part of it.

        `elements` may raise Unsupported. `last` finishes the cutter; None if the key has vanished.
        """
        is_empty = True
        try:
            if not self._fits(cutter.key) or (cutter.type is PAGED_STRING and not self.is_upgraded):
                raise Unsupported(TOO_LARGE)
            for element in elements:
                is_empty = False
                if not fits(cutter.type, element, self.max_value_bytes):
                    raise Unsupported(TOO_LARGE)
                if cutter.type is HASH and len(element) > 2 and not self.is_upgraded:
                    raise Unsupported(FIELD_TTLS)
                # The cluster's count is the next offset, as a scan may return an element twice.
                if piece := cutter.add(element):
                    cutter.offset = self._send_piece(command_of(piece)) or cutter.offset
            if not is_empty and (piece := last()):
                self._add(command_of(piece))
                return
        except Unsupported as error:
            self.leave(cutter.key, error.reason)
        if cutter.offset:
            self._remove_part(cutter.key)

    def add_library(self, code: bytes) -> None:
        """Load a library of functions, unless the cluster has to keep another of that name."""
        name = shown(code.partition(b"\n")[0])
        if not self.own_libraries.yield_to(code):
            self.left.notes.add(
                f"the library {name}, as the cluster has other code under that name: to get the"
                " source's, remove that with FUNCTION DELETE, and import with --merge"
            )
            return
        try:
            self._sender.load_library(code)
            self.libraries += 1
        except admin.Refused as error:
            self.left.notes.add(f"the library {name}, which FUNCTION LOAD refused: {error}")

    def flush(self) -> None:
        """Send the keys that wait."""
        self._sender.send(self._batch)
        self.on_send(self._batch_bytes)
        self.keys += len(self._batch)
        self._batch = []
        self._batch_bytes = 0

    def _send_piece(self, piece: Command) -> int | None:
        self.flush()
        self.on_send(len(piece.data))
        return self._sender.send_piece(self._tagged(piece))

    def _fits(self, key: bytes) -> bool:
        return len(self.tags[self.database]) + len(key) <= limits.KEY_SIZE_BYTES

    def _tagged(self, command: Command) -> Command:
        tag = self.tags[self.database]
        return with_key(command, tag + command.key) if tag else command


def with_key(command: Command, key: bytes) -> Command:
    """Return the same command for another key."""
    # The fourth line of the encoded command is the key's length, and the key follows it.
    *head, _key_size, rest = command.data.split(b"\r\n", 4)
    data = b"\r\n".join((*head, b"$%d" % len(key), key + rest[len(command.key) :]))
    return Command(key, data, *command[2:])


def fits(value_type: TreeType, element: Element, max_value_bytes: int) -> bool:
    """Return whether an element is within the limits of a command, and of its collection."""
    if max(map(len, element)) > max_value_bytes:
        return False
    if value_type is not STREAM:
        return sum(map(len, element)) < limits.COMMAND_SIZE_BYTES - 4 * limits.KEY_SIZE_BYTES
    # The elements of a stream are `GROUP name ...`, `CONSUMER group name ...`, `ENTRY id
    # number-of-fields field value...`, and others that need no further check.
    if element[0] in (GROUP, CONSUMER):
        return len(element[1 if element[0] == GROUP else 2]) <= limits.CONSUMER_NAME_BYTES
    return element[0] != ENTRY or (
        int(element[2]) <= limits.STREAM_ENTRY_FIELDS
        and len(row_commands.encode([*element[3:]])) <= limits.STREAM_ENTRY_BYTES
    )


def tags_of(mode: str, only: int | None, into: int | None) -> dict[int, bytes]:
    """Return the prefix of stored keys for each of the source's databases that is imported."""
    if mode != STANDALONE:
        if into:
            raise ConfigError("--into needs --mode standalone: this cluster has one database")
        return {only or 0: b""}
    if only is None:
        if into is not None:
            raise ConfigError("--into takes one database of the source: name it with --database")
        return dict(enumerate(TAGS))
    target = only if into is None else into
    if target >= DATABASES:
        raise ConfigError(f"there is no database {target}: give --into 0 to {DATABASES - 1}")
    return {only: TAGS[target]}
