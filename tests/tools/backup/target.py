"""A group in place of the cluster that an import or a restore fills."""

import io
from collections.abc import Sequence
from typing import Any

import eraft.node.node  # noqa: F401  declares all commands
from eraft._impl import resp
from eraft.shardkv.types import row_commands
from eraft.tools.backup import collection_pieces, command_reader
from eraft.tools.backup.command_reader import Command
from tests.shardkv.group import Group

VALUE_BYTES = 20_000


class Target(Group):
    """A group that takes what would go to a cluster."""

    libraries: tuple[bytes, ...] = ()

    def __init__(self) -> None:
        super().__init__()
        self.configure()

    def max_value_bytes(self) -> int:
        return VALUE_BYTES

    def load_library(self, code: bytes) -> None:
        self.libraries += (code,)

    def send(self, commands: Sequence[Command]) -> None:
        for command in commands:
            self.send_piece(command)

    def send_piece(self, piece: Command) -> Any:
        reply = self.execute(*next(row_commands.split(piece.data)))
        assert not isinstance(reply, resp.ReplyError), reply
        return reply

    def load(self, data: bytes) -> int:
        """Load a file; return its number of keys."""
        commands = read(data)
        self.send(commands)
        return collection_pieces.count_keys(commands)


def read(data: bytes) -> list[Command]:
    batches = command_reader.commands(io.BytesIO(data), "f", lambda _: None)
    return [it for commands in collection_pieces.assembled(batches, "f") for it in commands]
