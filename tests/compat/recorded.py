"""A data group whose entries are recorded, and commands as a node logs them."""

from collections.abc import Sequence
from typing import Any

from eraft._impl import resp
from eraft.shardkv import idempotency, transactions
from eraft.shardkv.command_table import validation
from eraft.shardkv.watching import Watched
from tests.compat.entries import Entry
from tests.shardkv.group import Group


class Recorded(Group):
    """A data group that keeps its entries with the digests."""

    def __init__(self, name: str, **options: Any) -> None:
        self.name = name
        self.entries: list[Entry] = []
        super().__init__(**options)

    def entry(self, *commands: Sequence[bytes]) -> list[Any]:
        replies = super().entry(*commands)
        kept = [list(args) for args in commands]
        self.entries.append(Entry(self.name, self.wall_ms, kept, self.rows.digest))
        return replies

    def expire(self) -> None:
        self.wall_ms += 1500
        self.expire_due()

    def clients(self, line: str) -> None:
        """Log commands as a node does."""
        self.entry(*admitted(line))


def admitted(line: str) -> list[list[bytes]]:
    commands = []
    for command in line.split(" | "):
        args = [arg.encode() if arg != "''" else b"" for arg in command.split()]
        commands.append(validation.admit(validation.lookup(args), args))
    return commands


def transaction(line: str, watched: Watched | None = None) -> list[bytes]:
    """Return a transaction whose first command has a key."""
    parts = admitted(line)
    return transactions.command(transactions.EXEC, parts[0][1], _encoded(parts), watched)


def script(writes: list[list[bytes]], key: bytes) -> list[bytes]:
    """Return the command that stands for a script with these writes."""
    return transactions.command(transactions.EXEC, key, _encoded(writes), None)


def once(token: str, command: list[bytes], reply: bytes = b"") -> list[bytes]:
    """Return a command with an idempotency token; `reply` is that of a script."""
    request = idempotency.Token.of(command[1], token.encode(), _encoded([command]))
    return request.command(command, reply)


def _encoded(commands: list[list[bytes]]) -> bytes:
    return resp.encode(commands, 0, len(commands), 2)
