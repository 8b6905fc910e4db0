"""The master of a followed source that is itself a replica.

The application's clients are connected to that master, and it gets their writes first. So the
cut-over looks for clients there, and waits until the source has caught up with it.

The *cut-over* ends a live import, so it must be sure that no write is still to come.
"""

import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Final

from eraft.net.ports.advertised import format_address
from eraft.tools.cluster_client import admin
from eraft.tools.importer.source import Info, Server

_CATCH_UP_S: Final = 2.0
"""The wait for the source to reach one offset of its master. Equal offsets cannot be required, as
writes to other databases may keep the master ahead.
"""
_POLL_S: Final = 0.02


class UnknownMaster(Exception):
    """The master cannot be asked. The message says why."""


@contextmanager
def master_of(
    server: Server, connection: admin.Connection
) -> Iterator[tuple[admin.Connection, Info]]:
    """Yield a connection to the top of a chain of replicas, and its INFO. It may be the source."""
    info = Info.read(connection.call("INFO"))
    asked = {connection.where}
    with ExitStack() as stack:
        while "master_host" in info:
            where = format_address(info["master_host"], info.number("master_port"))
            if where in asked:
                why = f"the source is a replica, and {where} does not lead to its master"
                raise UnknownMaster(why)
            asked.add(where)
            try:
                connection = stack.enter_context(server.connect_to(where))
                info = Info.read(connection.call("INFO"))
            except (admin.Unreachable, admin.Refused) as error:
                why = f"the source's master {where} does not tell its clients: {error}"
                raise UnknownMaster(why) from error
        yield connection, info


def catches_up(server: Server, connection: admin.Connection) -> bool:
    """Return whether the source soon has the writes that its master has now."""
    with master_of(server, connection) as (master, goal):
        if master is connection:
            return True
    deadline_s = time.monotonic() + _CATCH_UP_S
    while time.monotonic() < deadline_s:
        info = Info.read(connection.call("INFO"))
        if info.get("master_replid") != goal.get("master_replid"):
            raise UnknownMaster(f"the source is a replica, and {master.where} has another history")
        if info.number("master_repl_offset") >= goal.number("master_repl_offset"):
            return True
        time.sleep(_POLL_S)
    return False
