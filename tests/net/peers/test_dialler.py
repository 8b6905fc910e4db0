"""A node is found wherever its host name leads at the moment."""

from __future__ import annotations

import asyncio
import gc
import os
import socket
import ssl
import threading
from typing import Any

import pytest

from eraft import limits
from eraft.net.peers.dialler import Dialler
from eraft.net.ports.lookup import look_up

NAME = "shop1.example"


@pytest.fixture
def hosts(monkeypatch: pytest.MonkeyPatch) -> dict[str, list[str]]:
    """Names that resolve, as in /etc/hosts."""
    known: dict[str, list[str]] = {}

    def getaddrinfo(host: str, port: int, *_: Any, **__: Any) -> list[Any]:
        if host not in known:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (it, port)) for it in known[host]]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    return known


def test_the_name_is_resolved_for_each_connection(hosts: dict[str, list[str]]) -> None:
    async def main(port: int) -> None:
        dialler = Dialler(f"{NAME}:{port}")

        async def reached() -> str:
            made: list[Any] = []

            class Protocol(asyncio.Protocol):
                def connection_made(self, transport: asyncio.BaseTransport) -> None:
                    made.append(transport)

            await dialler.connect(lambda _: Protocol(), None)
            (transport,) = made
            transport.abort()
            return str(transport.get_extra_info("peername")[0])

        with pytest.raises(socket.gaierror):
            await reached()
        hosts[NAME] = ["127.0.0.2"]  # the name service has learned it
        assert await reached() == "127.0.0.2"
        hosts[NAME] = ["127.0.0.4", "127.0.0.3"]  # the machine has moved, and one address is old
        assert await reached() == "127.0.0.3"
        del hosts[NAME]  # the name service is down
        assert await reached() == "127.0.0.3"

    with socket.create_server(("127.0.0.2", 0)) as first:
        port = first.getsockname()[1]
        with socket.create_server(("127.0.0.3", port)):
            asyncio.run(main(port))


def test_a_slow_name_service_is_asked_once_and_stops_nothing(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    asked: list[str] = []
    answers = threading.Event()

    def getaddrinfo(host: str, *_: Any, **__: Any) -> list[Any]:
        asked.append(host)
        answers.wait()
        return []

    async def main() -> None:
        dialler = Dialler(f"{NAME}:1")
        for _ in range(3):
            with pytest.raises(TimeoutError, match="resolving the host name timed out"):
                await dialler.connect(lambda _: asyncio.Protocol(), None)
        assert asked == [NAME]
        answers.set()
        dialler.close()

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    monkeypatch.setattr("eraft.net.peers.dialler.DIAL_TIMEOUT_S", 0.01)
    asyncio.run(main())


@pytest.mark.slow
async def test_a_connection_that_ends_at_once_closes_its_descriptor_only_once() -> None:
    """A link aborts if the process has no descriptor left for its wire."""
    loop = asyncio.get_running_loop()
    reused: asyncio.Future[int] = loop.create_future()

    class Protocol(asyncio.Protocol):
        def connection_made(self, transport: Any) -> None:
            self.fd = transport.get_extra_info("socket").fileno()
            transport.abort()

        def connection_lost(self, error: Exception | None) -> None:
            loop.call_soon(lambda: reused.set_result(os.dup2(listener.fileno(), self.fd)))

    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"127.0.0.1:{listener.getsockname()[1]}"
        await Dialler(address).connect(lambda _: Protocol(), None)
        fd = await reused
    gc.collect()
    os.close(fd)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("answer", "error"), [(b"", ConnectionResetError), (b"-ERR no TLS\r\n", ssl.SSLError)]
)
async def test_a_failed_handshake_makes_no_protocol(answer: bytes, error: type[OSError]) -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(limits.TLS_READ_BYTES)
        writer.write(answer)
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        with pytest.raises(error):
            await Dialler(address).connect(lambda _: pytest.fail("made"), context)


async def test_names_without_an_answer_hold_up_no_other_name(monkeypatch) -> None:
    answers = threading.Event()

    def getaddrinfo(host: str, *_: Any, **__: Any) -> list[Any]:
        if host != NAME:
            answers.wait()
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", ("127.0.0.2", 0))]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    hanging = [look_up(f"dead{number}.example") for number in range(40)]
    try:
        assert await look_up(NAME) == ["127.0.0.2"]
        assert not any(it.done() for it in hanging)
    finally:
        answers.set()
    await asyncio.gather(*hanging)
