"""The sender of a replay's commands, which makes each take effect exactly once.

Each database has a *checkpoint*. A batch is sent with ERAFT.REPLAY, which runs it only if the
checkpoint has the expected value, and then sets the next value. The `Replayer` adds the commands.

A checkpoint has the form `run offset nonce`. `run` names the import. `offset` is the end of the
last write of the source's stream that the database has, and -1 during the snapshot. The nonce keeps
a value from coming twice.

If a command of a batch fails, the others still run, and the checkpoint becomes `replay.FAILED` with
the indexes of the failed ones. A second request then deletes the keys that are wrong, and sets the
intended checkpoint.
"""

from __future__ import annotations

import re
import secrets
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from eraft.databases import TAGS, split_key
from eraft.quoting import counted
from eraft.shardkv import replay
from eraft.shardkv.types import row_commands
from eraft.tools.backup import replay_request
from eraft.tools.backup.command_reader import Command
from eraft.tools.backup.command_sender import CommandSender
from eraft.tools.backup.replay_request import BATCH_BYTES, BATCH_COMMANDS
from eraft.tools.cluster_client import admin
from eraft.tools.failures import CommandFailed

_VALUE: Final = re.compile(rb"(\w+) (-?\d+) \w+")
_IN_SNAPSHOT: Final = -1


@dataclass(slots=True)
class _Batch:
    """The commands of the next request to a database."""

    commands: list[bytes] = field(default_factory=list)
    size_bytes: int = 0


class _State(NamedTuple):
    """A database's checkpoint, b"" if it has none, and its number of keys.

    The checkpoint is stored as a key, and is included in that number.
    """

    checkpoint: bytes
    keys: int


class Failure(NamedTuple):
    """A batch that the cluster has executed to its end, although some commands have failed."""

    database: int
    commands: list[list[bytes]]
    """The commands of the batch. Their keys have the tag of the database."""
    indexes: list[int]
    """The indexes of the commands that have failed, ascending."""
    is_complete: bool
    """Whether no other command has failed. Before protocol 5, only the first one is known."""
    error: bytes
    """The error of the first failed command. It is empty if the reply was lost."""
    offset: int
    """The end of the batch's last write."""


class Checkpoints:
    """The `Sender` of an import to databases in which nothing expires until it is finished."""

    def __init__(self, sender: CommandSender) -> None:
        self.run = ""
        self.offsets: dict[int, int] = {}
        """By database: the offset that it had reached when this process took the run over."""
        self.request = sender.request
        self.max_value_bytes = sender.max_value_bytes
        self.load_library = sender.load_library
        self.repair: Callable[[Failure], list[bytes]]
        """Returns the encoded commands that delete the keys which a failure has left wrong."""
        self._values: dict[int, bytes] = {}
        """By database: the checkpoint that the next request expects."""
        self._ends: dict[int, int] = {}
        """By database: the end of the last write that was added."""
        self._batches: defaultdict[int, _Batch] = defaultdict(_Batch)
        self._owns_keys = True
        """Whether `discard` may delete keys. While a run begins, they can only be a client's."""

    def clear(self, database: int, *, with_keys: bool) -> None:
        """Remove the checkpoint of any earlier run from a database, and maybe all its keys."""
        commands = [admin.encode("FLUSHDB")] if with_keys else []
        self._request(database, self._read(database).checkpoint, b"", commands)

    def begin(self, tags: Iterable[bytes], run: str) -> None:
        """Begin a run in the databases with these tags; CommandFailed unless they are empty."""
        databases = [TAGS.index(it) for it in tags]
        for database in databases:
            self._refuse_checkpoint(database)
            self._refuse_keys(database)
        self._owns_keys = False
        self.run = run
        self.offsets = dict.fromkeys(databases, _IN_SNAPSHOT)
        self._values = dict.fromkeys(databases, b"")
        self._ends = self.offsets.copy()
        try:
            for database in databases:
                self._execute(database, [])
                # The leader refuses clients once it has applied the checkpoint. Each write that it
                # has admitted before then is in the log ahead of this second count.
                self._refuse_keys(database)
        except CommandFailed:
            self.discard()
            raise
        self._owns_keys = True

    def _refuse_checkpoint(self, database: int) -> None:
        if self._read(database).checkpoint:
            raise CommandFailed(
                f"database {database} of the cluster has keys of a running or abandoned import. To"
                " start again, stop that import and add --replace, which deletes them"
            )

    def _refuse_keys(self, database: int) -> None:
        if keys := self.count(database):
            raise CommandFailed(
                f"database {database} of the cluster has {counted(keys, 'key')}, but this import"
                " needs empty databases. Choose another with --database N --into M, or add"
                " --replace, which first empties each database in which the source has keys"
            )

    def resume(self, tags: Iterable[bytes], run: str) -> bool:
        """Take a run over, so that no request of an earlier process has an effect any longer.

        Return False unless all of these databases belong to it.
        """
        self.run = run
        databases = [TAGS.index(it) for it in tags]
        for database in databases:
            # Replace the checkpoint by a new one. That is repeated if a request of the earlier
            # process has changed it in between.
            while self._values.get(database) != (value := self._read(database).checkpoint):
                found = _VALUE.fullmatch(value)
                if found is None or found[1] != run.encode():
                    break
                self.offsets[database] = self._ends[database] = int(found[2])
                self._values[database] = self._value(database)
                self._request(database, value, self._values[database], [])
        return len(self._values) == len(databases)

    def finish(self) -> None:
        """Remove the checkpoints: keys expire from now on."""
        self.flush()
        for database in list(self._values):
            self._execute(database, [], is_last=True)
            del self._values[database]

    def discard(self) -> None:
        """Empty the databases of this run, as far as it has come."""
        self._batches.clear()
        commands = [admin.encode("FLUSHDB")] if self._owns_keys else []
        for database in list(self._values):
            own = (self.run.encode(), replay.FAILED)
            while (value := self._read(database).checkpoint).startswith(own):
                self._request(database, value, b"", commands)
            del self._values[database]

    def confirm(self) -> None:
        """Raise CommandFailed unless all databases still belong to this run."""
        for database in self._values:
            self._execute(database, [])

    def has_own_keys(self) -> bool:
        """Return whether `discard` would delete keys."""
        return any(map(self.count, self._values))

    def count(self, database: int) -> int:
        """Return how many keys a database has, with the expired ones and without its checkpoint."""
        while (found := self._read(database)).keys == replay.UNCOUNTED:
            time.sleep(replay_request.COUNT_AGAIN_S)
        return found.keys - 1 if found.checkpoint else found.keys

    # Commands

    def send(self, commands: Sequence[Command]) -> None:
        """Add commands that make whole keys."""
        for command in commands:
            self.send_piece(command)

    def send_piece(self, piece: Command) -> None:
        """Add a command that makes a key, or a piece of one."""
        found = split_key(piece.key)
        assert found is not None, "the destination has added the tag"
        database, _ = found
        if len(piece.data) > BATCH_BYTES:  # the largest piece leaves no room in its request
            self._flush(database)
        self.add(database, [piece.data])

    def add(self, database: int, commands: list[bytes], offset: int | None = None) -> None:
        """Add encoded commands. `offset` is the end of the source's write that they stand for.

        They join the batch before it is sent, so that a repair covers every write so far.
        """
        batch = self._batches[database]
        batch.commands += commands
        batch.size_bytes += sum(map(len, commands))
        if offset is not None:
            self._ends[database] = offset
        if batch.size_bytes >= BATCH_BYTES or len(batch.commands) >= BATCH_COMMANDS:
            self._flush(database)

    def flush(self) -> None:
        """Return once all commands have taken effect."""
        for database in list(self._batches):
            self._flush(database)

    def _flush(self, database: int) -> None:
        if batch := self._batches.pop(database, None):
            self._execute(database, batch.commands)

    def _value(self, database: int) -> bytes:
        return f"{self.run} {self._ends[database]} {secrets.token_hex(8)}".encode()

    def _execute(self, database: int, commands: list[bytes], *, is_last: bool = False) -> None:
        wanted = b"" if is_last else self._value(database)
        value, _, error = self._request(database, self._values[database], wanted, commands)
        if value.startswith(replay.FAILED) and commands:
            # CLOCK only sets the time for the commands after it, and the indexes do not count it.
            writes = [it for it in row_commands.split(b"".join(commands)) if it[0] != replay.CLOCK]
            failed = replay.read_failed(value)
            failure = Failure(database, writes, *failed, error or b"", self._ends[database])
            value, _, _ = self._request(database, value, wanted, self.repair(failure))
        if value != wanted:
            raise CommandFailed(
                f"database {database} of the cluster was emptied, has lost its key"
                f" {replay.CHECKPOINT.decode()}, or was taken by another import"
            )
        self._values[database] = wanted

    def _read(self, database: int) -> _State:
        value, keys, _ = self._request(database, replay_request.NEVER, b"", [])
        return _State(value, keys)

    def _request(
        self, database: int, expected: bytes, wanted: bytes, commands: list[bytes]
    ) -> tuple[bytes, int, bytes | None]:
        """Return the checkpoint after a request, the number of keys, and the first error."""
        key = replay.CHECKPOINTS[database]
        value, keys, error = replay_request.send(self.request, key, expected, wanted, commands)
        return value, keys, error
