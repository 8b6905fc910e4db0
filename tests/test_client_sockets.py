"""A forgotten client of redis-py does not fail a later test."""

import gc
import socket
import warnings

from redis.connection import Connection


def test_the_socket_of_a_collected_connection_is_closed_without_a_warning():
    with socket.create_server(("127.0.0.1", 0)) as server:
        connection = Connection(*server.getsockname())
        connection.cycle = connection, connection._connect()  # `__del__` does not find this one
        with server.accept()[0] as accepted, warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always")
            del connection
            gc.collect()
            accepted.settimeout(10)
            assert accepted.recv(1) == b""
    assert caught == []
