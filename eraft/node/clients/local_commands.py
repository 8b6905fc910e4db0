"""Execution of a server command for a connection, which then follows its changed session."""

from __future__ import annotations

from typing import Any

from eraft.node.clients.connection import Connection
from eraft.node.commands import dispatch


def execute(connection: Connection, args: list[bytes]) -> Any:
    """Return the reply to a server command, NO_REPLY or a `Later`."""
    session = connection.session
    account, was_monitor = session.account, session.monitor
    value = dispatch.execute(connection.service.context, session, args)
    connection.sync_session()
    connection.sync_redirects()
    if session.account is not account:
        connection.sync_account()
    if session.monitor != was_monitor:
        connection.service.monitors.update()
    return value
