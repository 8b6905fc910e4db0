"""CONFIG SET changes how many clients a node takes, and how long they may be idle."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.net.serving import Stream, serving_tls

pytestmark = pytest.mark.slow


REFUSED = b"-ERR max number of clients reached\r\n"


async def test_fewer_clients_can_be_allowed(tmp_path: Path) -> None:
    async with serving_tls(tmp_path) as server:
        first = await Stream.to(server.options.client)
        assert await first.ask("CONFIG", "SET", "maxclients", "1") == b"+OK\r\n"
        second = await Stream.to(server.options.client)
        assert await second.rest() == REFUSED
        second.writer.close()
        assert await first.ask("CONFIG", "SET", "maxclients", "2") == b"+OK\r\n"
        third = await Stream.to(server.options.client)
        assert await third.ask("PING") == b"+PONG\r\n"
        for stream in (first, third):
            stream.reset()


async def test_idle_clients_are_disconnected(tmp_path: Path) -> None:
    async with serving_tls(tmp_path) as server:
        stream = await Stream.to(server.options.client)
        assert await stream.ask("CONFIG", "SET", "timeout", "1") == b"+OK\r\n"
        assert await stream.rest() == b""
        stream.writer.close()
