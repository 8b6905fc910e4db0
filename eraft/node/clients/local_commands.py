"""Execution of a server command for a connection, which then follows its changed session."""

from __future__ import annotations

from typing import Any

from eraft.node.clients import parser_setup
from eraft.node.clients.connection import Connection
from eraft.node.commands import dispatch


def execute(connection: Connection, args: list[bytes]) -> Any:
    """Return the reply to a server command, NO_REPLY or a `Later`."""
    session, service = connection.session, connection.service
    account, was_monitor = session.account, session.monitor
    value = dispatch.execute(service.context, session, args)
    parser_setup.follow_session(connection.parser, session, service)
    parser_setup.follow_redirects(connection.parser, session, service)
    if session.account is not account:
        connection.sync_account()
    if session.monitor != was_monitor:
        service.monitors.update()
    return value
