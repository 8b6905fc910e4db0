"""What a connection held is free as soon as it has ended, without the collector of cycles."""

from __future__ import annotations

import weakref
from collections.abc import Generator, Iterator

import pytest

from eraft import limits
from eraft.net.clients.connections import RespConnection
from eraft.shardkv import scan
from tests.cluster.nodes import Node, command
from tests.net.serving import Stream, open_cluster, serving, until

pytestmark = pytest.mark.slow


LARGE_BYTES = 30 * limits.MIB
"""More than the sockets hold."""


async def test_connections_let_go_of_everything_when_they_end(
    node: Node, no_collector: None
) -> None:
    options = node.options()
    async with serving(options) as server:
        kept: list[weakref.ref[RespConnection]] = []
        for address, connections in (
            (options.client, server.shell.traffic.clients),
            (options.admin, server.shell.traffic.operators),
        ):
            polite, gone = [await Stream.to(address) for _ in range(2)]
            for stream in (polite, gone):
                assert await stream.ask("PING") == b"+PONG\r\n"
                stream.writer.write(command("SET", "k", "v" * 100_000)[:-1000])
            kept += [weakref.ref(connection) for connection in connections]
            polite.writer.close()
            gone.reset()
        assert len(kept) == 4
        await until(lambda: all(connection() is None for connection in kept))


async def test_work_for_a_client_that_may_be_gone_ends(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The end of its input is all that a node sees of a client that closes its connection."""

    def endless(*_: object) -> Iterator[int]:
        while True:
            yield 0

    monkeypatch.setattr(scan, "execute", endless)
    monkeypatch.setattr(limits, "HALF_CLOSED_S", 0.1)
    async with serving(node.options()) as server:
        await open_cluster(server)
        stream = await Stream.to(node.client)
        stream.writer.write(command("DBSIZE"))
        await until(lambda: server.node.turn.jobs)
        stream.writer.close()
        await until(lambda: not server.node.turn.jobs)


async def test_a_slow_client_that_sends_no_more_gets_its_reply(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    checks: list[RespConnection] = []
    expect = RespConnection._expect_replies

    def watched(connection: RespConnection) -> None:
        checks.append(connection)
        expect(connection)

    def late(*_: object) -> Generator[int, None, bytes]:
        while not checks:  # until the node has seen the end of the input
            yield 0
        return bytes(LARGE_BYTES)

    monkeypatch.setattr(RespConnection, "_expect_replies", watched)
    monkeypatch.setattr(scan, "execute", late)
    monkeypatch.setattr(limits, "HALF_CLOSED_S", 0.1)
    async with serving(node.options()) as server:
        await open_cluster(server)
        stream = await Stream.to(node.client)
        stream.writer.write(command("DBSIZE"))
        stream.writer.write_eof()
        await until(lambda: len(checks) > 3 or (checks and not server.shell.traffic.clients))
        assert len(await stream.rest()) > LARGE_BYTES  # although it is read only now
        stream.writer.close()
