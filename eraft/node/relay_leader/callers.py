"""Connections without a socket, on which a leader runs the scripts of other nodes' clients."""

from __future__ import annotations

from eraft.node.clients import command_handlers
from eraft.node.clients.connection import Connection
from eraft.node.clients.service import Service
from eraft.node.relay_leader import checks
from eraft.node.session.reply_queue import do_nothing
from eraft.node.session.session import Session
from eraft.shardkv.command_table.specs import ALL_COMMANDS


class Callers:
    """One connection for each user. No list of clients has them."""

    def __init__(self, service: Service) -> None:
        self._service = service
        self._by_user: dict[bytes | None, Connection] = {}

    def of(self, user: bytes | None) -> Connection:
        """Return the connection of a user; with None, that for commands which run no script."""
        account = None if user is None else self._service.authenticator.accounts.get(user)
        name = None if user is None else account.name if account else b""
        caller = self._by_user.get(name)
        if caller is None or caller.session.account is not account:
            session = Session(0, "relay:0", "relay:0", self._service.turn.now_s)
            caller = command_handlers.connect(self._service, session, do_nothing, do_nothing)
            session.account, caller.provisional = account, False
            caller.sync_account()
            if user is None:
                caller.parser.table, caller.allowed = checks.all_commands(), frozenset(ALL_COMMANDS)
            self._by_user[name] = caller
        return caller

    def clear(self) -> None:
        """Forget all of them, as users have changed."""
        self._by_user.clear()
