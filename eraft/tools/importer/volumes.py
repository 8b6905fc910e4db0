"""The size of a source's keys by database, to be compared with the limits of the databases.

`target.py` measures a file by a dry run into a `Volume`, and estimates a server with `of_server`.

A collection arrives in *pieces*, each an ERAFT.FILL command. Its first piece has the offset 0. Its
last one ends with `LAST` if the key has no TTL.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final

from eraft.databases import TAGS, split_key
from eraft.errors import EraftError
from eraft.shardkv.types import pieces, row_commands
from eraft.shardkv.types.pieces import Piece
from eraft.shardkv.types.value_types import HASH, LIST, SET
from eraft.tools.backup.command_reader import Command
from eraft.tools.importer import source
from eraft.tools.importer.soundness import servers
from eraft.tools.importer.source import Server

_VERBATIM: Final = (HASH, LIST, SET)
"""The types whose elements are stored as they are sent. Scores and ids become shorter."""


class Volume:
    """The `Sender` of a dry run, which only counts. Its keys have the tags of their databases."""

    def __init__(self, max_value_bytes: int) -> None:
        self.estimated_bytes: Counter[int] = Counter()
        self.lasting_bytes: Counter[int] = Counter()
        """A lower bound for the keys without a TTL."""
        self._max_value_bytes = max_value_bytes
        self._collection_bytes = 0
        """The same bound for the current collection. Only its last piece has the TTL."""

    def max_value_bytes(self) -> int:
        return self._max_value_bytes

    def load_library(self, code: bytes) -> None:
        """Count nothing, because functions are in no database."""

    def send(self, commands: Sequence[Command]) -> None:
        for command in commands:
            self.send_piece(command)

    def send_piece(self, piece: Command) -> int | None:
        database, name = split_key(piece.key) or (0, piece.key)
        self.estimated_bytes[database] += len(piece.data)
        match next(row_commands.split(piece.data)):
            case [b"SET", _, value]:
                self.lasting_bytes[database] += len(name) + len(value)
            case [pieces.FILL, *_] as args:
                self._add_elements(database, Piece.read(args))
        return None

    def _add_elements(self, database: int, piece: Piece) -> None:
        if not piece.offset:
            self._collection_bytes = 0
        if piece.type in _VERBATIM and not piece.has_times:
            self._collection_bytes += sum(map(len, piece.words))
        if piece.end == pieces.LAST:
            self.lasting_bytes[database] += self._collection_bytes


def of_server(server: Server, tags: Mapping[int, bytes]) -> Counter[int] | None:
    """Return an estimate by the cluster's databases, None if the server does not tell.

    A server knows only the sum of its data, so each key counts as an average one.
    """
    found: Counter[int] = Counter()
    with suppress(EraftError):  # the import itself says what is wrong with its source
        for master in servers.inspect(server).masters:
            with source.connect(master, server) as connection:
                info = source.identify(connection)
            if "used_memory_dataset" not in info:
                return None
            key_bytes = info.number("used_memory_dataset") / max(sum(info.sizes.values()), 1)
            for database in info.sizes.keys() & tags.keys():
                found[TAGS.index(tags[database])] += int(info.sizes[database] * key_bytes)
        return found
    return None
