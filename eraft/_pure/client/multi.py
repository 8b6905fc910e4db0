"""Transactions and idempotent requests on the fast path: the log has each as one command.

That is a whole transaction from MULTI to EXEC, as most clients send it, or a command with an
idempotency token. In cluster mode the parser admits a transaction of bounded fast-path commands
with a write among them. The first command need not be bounded if it returns just one value. The
parser also admits a token with a fast-path write that returns no value. In standalone mode it
admits only transactions, whose keys get the tag of their database. These may also publish, and need
not be bounded: the leader checks that when it gets them.
`eraft.shardkv.transactions` and `idempotency` say what the log has.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple, TypeAlias
from zlib import crc32

from eraft import limits
from eraft._pure.client.fast_commands import Call, CommandTable
from eraft._pure.wire.hashing import bucket_of
from eraft._pure.wire.reply import encode_command
from eraft.fast_syntax import READ, WRITE

__all__ = ["Limits", "LogMessage", "Multi", "commands_from", "read"]

LogMessage: TypeAlias = Callable[[list[bytes], bytes], list[bytes] | None]
"""Returns a PUBLISH as the log has it, given the tag of its database; None for the slow path."""

_TOKEN_ARGS = 3
_PUBLISH_ARGS = 3
_NO_COMMAND = [b""], 0
"""Stands in for the next command if the input has no complete one. It matches no name."""
# Like Redis, these do not look at the byte after CR.
_COUNT = re.compile(rb"\*([1-9]\d{0,17})\r.", re.DOTALL)
_LENGTH = re.compile(rb"\$(0|[1-9]\d{0,17})\r.", re.DOTALL)


class Limits(NamedTuple):
    """The limits of each command of a connection."""

    value_bytes: int
    command_bytes: int
    args: int


class Multi(NamedTuple):
    """A transaction or an idempotent request, which the log has as one command."""

    names: list[bytes]
    """The names of all commands that the client has sent."""
    args: list[bytes]
    """The one command that goes into the log, such as `_EXEC key watched commands`."""
    bucket: int
    calls: list[Call]
    """The commands on keys."""
    replies: bytes
    """The encoded replies to all commands but the last."""
    end: int
    """Where it ends in the input."""


def read(
    table: CommandTable,
    tag: bytes,
    args: Sequence[bytes],
    data: bytes | bytearray,
    pos: int,
    limit: Limits,
    log_message: LogMessage | None,
) -> Multi | None:
    """Return the request that a MULTI or ERAFT.ONCE in `args` begins; None for the slow path.

    The input behind that command starts at `data[pos]`.
    """
    name = args[0].upper()
    if name == b"MULTI" and len(args) == 1 and table.transactions:
        return _transaction(table, tag, commands_from(data, pos, limit), log_message)
    if name == b"ERAFT.ONCE" and len(args) > _TOKEN_ARGS and table.tokens and not tag:
        return _once(table, args, pos)
    return None


def commands_from(
    data: bytes | bytearray, offset: int, limit: Limits
) -> Iterator[tuple[list[bytes], int]]:
    """Yield each command with its end, up to one that is incomplete, malformed or too large."""
    while (count := _COUNT.match(data, offset)) and int(count[1]) <= limit.args:
        last_offset = min(len(data), offset + limit.command_bytes)
        args = []
        offset = count.end()
        for _ in range(int(count[1])):
            length = _LENGTH.match(data, offset)
            if length is None or int(length[1]) > limit.value_bytes:
                return
            offset = length.end() + int(length[1]) + 2
            if offset > last_offset:
                return
            args.append(bytes(data[length.end() : offset - 2]))
        yield args, offset


def _transaction(
    table: CommandTable,
    tag: bytes,
    sent: Iterator[tuple[list[bytes], int]],
    log_message: LogMessage | None,
) -> Multi | None:
    calls: list[Call] = []
    names: list[bytes] = []
    commands = b""
    wrapper = b"_EXEC"
    args, end = next(sent, _NO_COMMAND)
    while True:
        logged = None
        call = table.find(args)
        if call and not names and table.returns_one_value(call, args):
            wrapper = b"_EXEC_VALUE"
        elif call and not call.is_bounded(args):
            if not tag:
                return None
            # Undo a choice of `_EXEC_VALUE`, whose later commands all have to be bounded.
            wrapper = b"_EXEC"
        if call:
            calls.append(call)
            logged = call.tagged(tag, args)
        elif log_message and len(args) == _PUBLISH_ARGS and args[0].upper() == b"PUBLISH":
            # The front counts the receivers of only a few messages. With more, the leader does.
            is_counted = names.count(b"PUBLISH") < limits.RELAY_COUNTED_MESSAGES
            logged = log_message(args, tag) if is_counted else None
        if logged is None:
            break
        names.append(args[0].upper())
        commands += encode_command(logged)
        if len(commands) > limits.CACHED_ROW_BYTES:
            return None
        args, end = next(sent, _NO_COMMAND)
    bucket = _bucket_of(table, calls, tag)
    if bucket < 0 or args[0].upper() != b"EXEC" or len(args) > 1:
        return None
    if all(call.shape for call in calls):  # all are reads, so there is nothing to log
        return None
    return Multi(
        [b"MULTI", *names, b"EXEC"],
        [wrapper, tag + calls[0].keys[0], b"", commands],
        bucket,
        calls,
        b"+OK\r\n" + b"+QUEUED\r\n" * len(names),
        end,
    )


def _once(table: CommandTable, args: Sequence[bytes], end: int) -> Multi | None:
    _, key, token, *command = args
    call = table.find(command)
    # Only a read has a `shape`. The command has to be a write that returns no value.
    if call is None or call.shape or call.values or not 0 < len(token) <= limits.TOKEN_BYTES:
        return None
    if len(encode_command([*args])) > limits.CACHED_ROW_BYTES:
        return None
    bucket = _bucket_of(table, [call, call._replace(keys=[key])])
    if bucket < 0 or not table.covers(key, READ | WRITE):
        return None
    encoded = encode_command([call.command.name, *command[1:]])
    # The checksum reveals a token that is used for two different requests. The empty argument is
    # for a reply that is known in advance, as that of a script is.
    logged = [b"_ONCE", key, token, b"%d" % crc32(encoded), b"", encoded]
    return Multi([b"ERAFT.ONCE"], logged, bucket, [call], b"", end)


def _bucket_of(table: CommandTable, calls: list[Call], tag: bytes = b"") -> int:
    """Return the bucket of all keys, or -1 for the slow path.

    The result is -1 if the keys are in several buckets, or if the user's key patterns in `table`
    do not cover one of them.
    """
    keys = [key for call in calls for key in call.keys]
    buckets = {bucket_of(tag or key) for key in keys}
    fast = all(map(table.allows, calls))
    return buckets.pop() if fast and len(buckets) == 1 else -1
