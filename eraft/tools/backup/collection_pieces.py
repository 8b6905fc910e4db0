"""The check that each collection in a backup or an export is complete.

A backup has a collection as a series of *pieces* (`eraft.shardkv.types.pieces`), and an export has
it as Redis's own commands. `assembled` turns both into pieces that can be sent to a cluster, and
raises an error if one is missing. The readers of backups and the import of a file call it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from eraft.errors import ProtocolError
from eraft.quoting import shown
from eraft.shardkv.types import pieces, row_commands
from eraft.shardkv.types.pieces import Piece
from eraft.tools.backup.command_reader import FUNCTION, SELECT, Command, Damaged
from eraft.tools.backup.redis_commands import NAMES, Importer


def command_of(piece: Piece) -> Command:
    """Return a piece as it is sent."""
    data = row_commands.encode(piece.command())
    return Command(piece.key, data, begins_key=not piece.offset, ends_key=piece.end != pieces.MORE)


def count_keys(commands: Iterable[Command]) -> int:
    """Return the number of keys that are complete with these commands."""
    return sum(command.ends_key for command in commands)


def assembled(batches: Iterable[list[Command]], name: str) -> Iterator[list[Command]]:
    """Yield the batches of `command_reader` as they are sent.

    Raises:
        Damaged: a part of a collection is missing, or this program cannot read a value.
    """
    assembly = _Assembly()
    try:
        for commands in batches:
            yield [it for command in commands for it in assembly.add(command)]
        yield assembly.finish()
    except ProtocolError as error:
        raise Damaged(f"{name}: at the key {shown(assembly.key)}: {error}") from None


class _Assembly:
    def __init__(self) -> None:
        self.key = b""
        """The key of the last command."""
        self._importer = Importer()
        self._expected: tuple[bytes, bytes, int] | None = None
        """Key, type and offset of the piece that has to come next."""
        self._is_between_keys = True

    def add(self, command: Command) -> list[Command]:
        self.key = command.key
        # The empty name stands for SET. None of these commands can be a part of a collection.
        if command.name in (b"", SELECT, FUNCTION):
            return [command] if self._is_between_keys else [*self.finish(), command]
        (args,) = row_commands.split(command.data)
        # ERAFT.RESTORE makes a whole key that is not a collection.
        if command.name == row_commands.RESTORE:
            row_commands.check_row(args)
            return [*self.finish(), command]
        # The importer gathers the commands of an export into pieces. A backup has them ready.
        if command.name in NAMES:
            found = list(self._importer.add(args))
        else:
            found = [*self._importer.finish(), Piece.read(args)]
        self._is_between_keys = False
        return list(map(self._in_order, found))

    def finish(self) -> list[Command]:
        """Return the rest of the last collection."""
        found = list(map(self._in_order, self._importer.finish()))
        if self._expected is not None:
            raise ProtocolError(f"the last piece of {shown(self._expected[0])} is missing")
        self._is_between_keys = True
        return found

    def _in_order(self, piece: Piece) -> Command:
        """Return a piece as a command; ProtocolError unless it follows the piece before."""
        collection = piece.key, piece.type.name
        if (*collection, piece.offset) != (self._expected or (*collection, 0)):
            raise ProtocolError("a piece before this one is missing")
        next_offset = piece.offset + sum(1 for _ in piece.elements())
        self._expected = (*collection, next_offset) if piece.end == pieces.MORE else None
        return command_of(piece)
