"""The user and the client for whom a command is executed."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial

from eraft.node.commands.client_subcommands import describe
from eraft.node.commands.context import ServerContext
from eraft.node.events.monitors import Monitors
from eraft.node.session.session import Session
from eraft.shardkv.command_table.specs import CommandSpec
from eraft.shardkv.permissions import Denied


@dataclass(slots=True)
class Caller:
    """A session at this node: that of a connection, or one for the clients of a front."""

    context: ServerContext
    monitors: Monitors
    session: Session

    def authorize(
        self, spec: CommandSpec, args: list[bytes], where: bytes = b"lua"
    ) -> Denied | None:
        """Return why the user may not call a command, and add that to ACL LOG."""
        account = self.session.account
        if account is None:
            return Denied(b"command", spec.name.lower())
        denied = account.permissions.authorize(spec, args)
        if denied is not None:
            client = partial(describe, self.context, self.session)
            self.context.authenticator.denials.add(*denied, account.name, client, where)
        return denied
