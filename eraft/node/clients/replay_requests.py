"""Admission of ERAFT.REPLAY, with which `eraft import` and a restore load one database.

The request carries a batch of writes. Each write is preceded by the number of its words. `admit`
validates and authorizes every write, and packs them all into one command for the log, which
`shardkv/replay.py` executes. The key of the request is a fixed one that names the database.
`cluster/key_commands.py` calls `admit`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from eraft import databases, features, limits
from eraft._impl import resp
from eraft.node.clients.authorization import authorize
from eraft.node.clients.connection import Connection
from eraft.shardkv import fence, replay
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import Kind
from eraft.shardkv.errors import SYNTAX_ERROR, CommandError, error, limit_error, to_int

# The writes begin at this index of the request's arguments.
_COMMANDS_AT: Final = 4
_NO_CHECKPOINT: Final = error(
    b"ERAFT.REPLAY follows ERAFT.STORED, and takes the key %b of a database" % replay.CHECKPOINT
)
_NO_WRITE: Final = error(b"ERAFT.REPLAY takes only writes to the database of its key")
_TOO_MANY: Final = limit_error(b"ERAFT.REPLAY takes at most %d commands" % limits.REPLAY_COMMANDS)
_TOO_LARGE: Final = limit_error(b"ERAFT.REPLAY takes at most %d bytes" % limits.TRANSACTION_BYTES)


def admit(connection: Connection, args: list[bytes]) -> list[bytes]:
    """Admit the commands of a request; return the one command that the log gets for them."""
    # Each database has one such key for imports, and one for restores, which also fence the
    # database against clients. The key's index in its list is the number of the database.
    is_restore = args[1] in fence.KEYS and connection.service.router.protocol >= features.FENCES
    keys = fence.KEYS if is_restore else replay.CHECKPOINTS
    if not connection.session.stored or args[1] not in keys:
        raise CommandError(_NO_CHECKPOINT)
    tag = databases.TAGS[keys.index(args[1])]
    commands = [_admit_write(connection, it, tag) for it in _split(args)]
    connection.turn.answer_budget.left_bytes -= len(commands) * limits.PART_WORK_BYTES
    logged = [replay.REPLAY, *args[1:_COMMANDS_AT], resp.encode(commands, 0, len(commands), 2)]
    if sum(map(len, logged)) > limits.TRANSACTION_BYTES:
        raise CommandError(_TOO_LARGE)
    return logged


def _split(args: list[bytes]) -> Iterator[list[bytes]]:
    """Yield the commands of a request. Each one is preceded by the number of its words."""
    start = _COMMANDS_AT
    for _ in range(limits.REPLAY_COMMANDS + 1):
        if start == len(args):
            return
        end = start + 1 + to_int(args[start])
        if not start + 1 < end <= len(args):
            raise CommandError(SYNTAX_ERROR)
        yield args[start + 1 : end]
        start = end
    raise CommandError(_TOO_MANY)


def _admit_write(connection: Connection, args: list[bytes], tag: bytes) -> list[bytes]:
    # `CLOCK ms` sets the time for the following writes, because some commands store the time.
    if args[0] == replay.CLOCK:
        if len(args) != 2 or to_int(args[1]) < replay.EARLIEST_MS:
            raise CommandError(SYNTAX_ERROR)
        return args
    spec = validation.lookup(args, connection.service.router.protocol)
    if spec.name not in connection.allowed:
        authorize(connection, spec, args)
    if spec.name == b"FLUSHDB":
        return [spec.name]
    if spec.kind is not Kind.WRITE:
        raise CommandError(_NO_WRITE)
    keys = validation.keys_of(spec, args)
    if not all(key.startswith(tag) for key in keys):
        raise CommandError(_NO_WRITE)
    return validation.admit(spec, args)
