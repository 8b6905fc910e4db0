"""ACL checks of a connection's commands.

Dispatch calls `authorize` when it has looked a command up. A command that has had to wait is
checked again if its user has changed meanwhile. The commands inside a transaction, ERAFT.ONCE or
ERAFT.REPLAY are checked one by one.
"""

from __future__ import annotations

from eraft.node.clients import sentinel_port
from eraft.node.clients.connection import Connection
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import INTERNAL, CommandSpec, spec_of
from eraft.shardkv.transactions import KEYLESS, parts


def authorize(connection: Connection, spec: CommandSpec, args: list[bytes]) -> None:
    """Raise CommandError if the connection's user may not call a command."""
    if spec.name in INTERNAL:
        for part in parts(args):
            # Every part was authorized when it arrived, so this is a second check. It leaves out
            # the few commands that touch no data, such as PING.
            if part[0] not in KEYLESS:
                authorize(connection, spec_of(part), part)
        return
    authenticator = connection.service.authenticator
    session = connection.session
    # The sentinel port can be set to tell the master's address to clients without a login.
    if spec.name in sentinel_port.DISCOVERY and connection.service.context.waives_login(session):
        return
    # The client has not logged in, or a restore admits only the clients of one other user.
    if not authenticator.admits(session.account):
        if "no_auth" in spec.flags:
            return
        raise validation.CommandError(authenticator.refusal())
    # ACL LOG shows this context with a denial.
    context = b"toplevel" if session.transaction is None else b"multi"
    denied = connection.caller.authorize(spec, args, context)
    if denied is not None:
        raise validation.CommandError(denied.reply)
