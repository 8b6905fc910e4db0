"""The handler of ERAFT.ONCE: a command or a script with an idempotency token."""

from __future__ import annotations

from eraft._impl import hashing, resp
from eraft.node.clients.authorization import authorize
from eraft.node.clients.cluster import key_commands, script_commands
from eraft.node.clients.connection import Connection
from eraft.node.clients.standalone import relayed_commands
from eraft.node.execution.write_sets import WriteSetRequest
from eraft.node.relay.relay_frames import WRITES
from eraft.shardkv import idempotency
from eraft.shardkv.command_table import tags, validation
from eraft.shardkv.command_table.specs import CommandSpec, Kind, spec_of
from eraft.shardkv.errors import error

_NO_COMMAND = error(b"ERAFT.ONCE without a command is for transactions alone")
_NO_KEYS = error(b"ERAFT.ONCE is for commands on keys and for scripts")


def execute(connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float) -> None:
    """Execute a command, unless that was done before for the same token."""
    key, token, command = args[1], args[2], args[3:]
    if not command:
        raise validation.CommandError(_NO_COMMAND)
    idempotency.check_length(token)
    inner = validation.lookup(command, connection.service.router.protocol)
    authorize(connection, inner, command)
    command, tag = [inner.name, *command[1:]], connection.parser.tag
    once = idempotency.Token.of(tag or key, token, resp.encode([command], 0, 1, 2))
    if inner.kind is Kind.SCRIPT and tag:
        validation.check_keys(inner, command, tag)
        if (queue := relayed_commands.enter(connection, WRITES, spec, args, since_s)) is not None:
            request = once.command(command)
            relayed_commands.send_to_write_set(connection, queue, request, [command], since_s)
    elif inner.kind is Kind.SCRIPT:
        validation.check_bucket([key, *validation.keys_of(inner, command)])
        script = WriteSetRequest(connection.caller, command, once)
        script_commands.submit(connection, script, spec, args, hashing.bucket_of(key), since_s)
    elif inner.kind not in (Kind.READ, Kind.WRITE) or "noscript" in inner.flags:
        raise validation.CommandError(_NO_KEYS)
    elif tag:
        command = tags.add(inner, validation.admit(inner, args[3:], tag), tag)
        relayed_commands.write(connection, spec, args, once.command(command), since_s)
    else:
        command = validation.admit(inner, args[3:])
        validation.check_bucket([key, inner.key_of(command)])
        request = once.command(command)
        key_commands.execute(connection, spec_of(request), request, since_s)
