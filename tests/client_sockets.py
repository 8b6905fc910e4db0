"""Closes the socket of a redis-py connection when the connection is collected.

redis-py leaves that to `__del__`, also for the nodes that a cluster client has forgotten. But its
connections are in reference cycles, whose finalizers run in any order. If the socket's comes first,
its ResourceWarning fails whichever test runs then. All other unclosed sockets still warn.
"""

import weakref

import pytest
from redis.connection import Connection, SSLConnection


def closing_socket(connect):
    def wrapper(connection):
        sock = connect(connection)
        weakref.finalize(connection, sock.close)
        return sock

    return wrapper


@pytest.fixture(scope="session", autouse=True)
def client_sockets():
    with pytest.MonkeyPatch.context() as patch:
        for kind in (Connection, SSLConnection):
            patch.setattr(kind, "_connect", closing_socket(kind._connect))
        yield
