"""The user and the client for whom the leader executes a script or transaction.

The calls of a script need permissions, server commands and subscriber counts, but its client may be
connected to another node. `ScriptCalls` therefore asks a `Caller`, and never a connection. Each
`Connection` has one, and `WriteSetBatch` makes one for a relayed batch.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from eraft import limits
from eraft.node.commands import dispatch
from eraft.node.commands.client_subcommands import describe
from eraft.node.commands.context import Later, ServerContext
from eraft.node.events.monitors import Monitors
from eraft.node.session.session import Session
from eraft.node.session.wrong_mode import NOT_STANDALONE
from eraft.scripting import Script
from eraft.shardkv.command_table.specs import CommandSpec
from eraft.shardkv.errors import limit_error
from eraft.shardkv.flushes import FLUSHDB, Sender
from eraft.shardkv.permissions import Denied
from eraft.shardkv.pubsub import Scope

_TAKES_TURNS = limit_error(b"this reply takes too long for a script: send the command by itself")


@dataclass(slots=True)
class Caller:
    """The session of a connection at this node, or a stand-in for the clients of a front."""

    context: ServerContext
    monitors: Monitors
    session: Session
    front: int = 0
    """The id of the node that has relayed the command; 0 if it was not relayed."""
    on_found: Callable[[Script], None] | None = None
    """Called with each script that is found by its SHA1."""

    def call_server(self, args: list[bytes]) -> Any:
        """Return the reply to a script's server command, which cannot change the session."""
        if self.session.standalone and args[0].upper() in NOT_STANDALONE:
            return NOT_STANDALONE[args[0].upper()]
        # The command gets a copy of the session. A `Later` is a reply that would come in a later
        # turn.
        reply = dispatch.call(self.context, replace(self.session), args)
        return _TAKES_TURNS if isinstance(reply, Later) else reply

    def count_receivers(self, scope: Scope, channel: bytes) -> int:
        """Return how many subscribers would get a message."""
        return self.context.subscriber_counts.receivers(scope, channel)

    def flush_sender(self) -> Sender:
        """Return the sender to log with a script's flush, without an address: fronts send none."""
        return Sender(FLUSHDB, self.session.user[: limits.FLUSH_SENDER_BYTES], b"", b"")

    def authorize(
        self, spec: CommandSpec, args: list[bytes], where: bytes = b"lua"
    ) -> Denied | None:
        """Return None if the user may call a command. Otherwise return why not, and log that."""
        account = self.session.account
        if account is None:
            return Denied(b"command", spec.name.lower())
        denied = account.permissions.authorize(spec, args)
        if denied is not None:
            client = partial(describe, self.context, self.session)
            self.context.authenticator.denials.add(*denied, account.name, client, where)
        return denied
