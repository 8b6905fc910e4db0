"""Connections that have not finished their TLS handshake."""

from __future__ import annotations

import asyncio
import socket
import ssl
import time

import pytest

from eraft import limits
from eraft.net.ports.acceptor import Acceptor
from eraft.net.ports.refusal_log import RefusalLog


async def test_above_the_limit_a_silent_connection_ends_the_oldest(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(limits, "HANDSHAKES_AT_ONCE", 3)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    acceptor = Acceptor("peer", asyncio.Protocol, RefusalLog(), lambda: context)
    clients = []
    with socket.create_server(("127.0.0.1", 0)) as listener:
        for _ in range(5):
            clients.append(socket.create_connection(listener.getsockname()))
            clients[-1].setblocking(False)
            accepted, _ = listener.accept()
            accepted.setblocking(False)
            acceptor.accept(accepted)
    loop = asyncio.get_running_loop()
    assert [await loop.sock_recv(client, 1) for client in clients[:2]] == [b""] * 2
    for client in clients[2:]:
        with pytest.raises(BlockingIOError):
            client.recv(1)
    acceptor.close()
    assert [await loop.sock_recv(client, 1) for client in clients[2:]] == [b""] * 3
    for client in clients:
        client.close()


async def test_a_stalled_loop_closes_no_transport_behind_the_back_of_its_protocol(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(limits, "TLS_HANDSHAKE_S", 0.01)
    loop = asyncio.get_running_loop()

    class Stalling(asyncio.Protocol):
        def connection_made(self, transport):
            self.transport = transport
            time.sleep(2 * limits.TLS_HANDSHAKE_S)

        def data_received(self, data):
            self.transport.write(data)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        client = socket.create_connection(listener.getsockname())
        accepted, _ = listener.accept()
    protocol = Stalling()
    with client:
        client.setblocking(False)
        Acceptor("admin", lambda: protocol, RefusalLog()).accept(accepted)
        for _ in range(5):
            client.send(b"?")
            assert await loop.sock_recv(client, 1) == b"?"
            protocol.transport.resume_reading()
        protocol.transport.close()


async def test_a_connection_is_closed_if_its_handshake_has_not_begun():
    acceptor = Acceptor("admin", asyncio.Protocol, RefusalLog())
    with socket.socket() as sock:
        acceptor.accept(sock)
        handshakes = [*acceptor._handshakes]
        acceptor.close()
        await asyncio.wait(handshakes)
        assert sock.fileno() == -1


async def test_a_connection_is_closed_if_its_protocol_cannot_be_made():
    acceptor = Acceptor("admin", lambda: 1 / 0, RefusalLog())
    with socket.socket() as sock:
        with pytest.raises(ZeroDivisionError):
            await acceptor._handshake(sock)
        assert sock.fileno() == -1
