"""Execution of a server command, such as SELECT or AUTH, for a client connection.

`commands/dispatch.py` executes the command, but knows only the session. The command may change that
session, so this file then brings the connection's parser, its permissions and the node's monitors
up to date. `command_handlers.py` and `exec_replies.py` call it.
"""

from __future__ import annotations

from typing import Any

from eraft.node.clients import parser_setup
from eraft.node.clients.connection import Connection
from eraft.node.commands import dispatch


def execute(connection: Connection, args: list[bytes]) -> Any:
    """Return the reply to a server command, NO_REPLY, or a `Later` if the reply comes later."""
    session = connection.session
    service = connection.service
    account = session.account
    was_monitor = session.monitor
    value = dispatch.execute(service.context, session, args)
    parser_setup.follow_session(connection.parser, session, service)
    parser_setup.follow_redirects(connection.parser, session, service)
    if session.account is not account:
        connection.sync_account()
    if session.monitor != was_monitor:
        service.monitors.update()
    return value
