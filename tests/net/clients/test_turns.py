"""Connections that send much take turns, and each has what it sends taken in whole."""

from __future__ import annotations

import asyncio
import errno
import socket
from itertools import pairwise

import pytest

from eraft import limits
from eraft.net.clients.connections import FULL_BUFFERS, RespConnection
from eraft.net.clients.plain_transport import PlainTransport
from eraft.node.node import Node as ServedNode
from eraft.node.replica import proposals
from tests.cli.local import WAIT_S
from tests.cluster.nodes import Node, command
from tests.net.serving import Stream, open_cluster, serving, until

pytestmark = pytest.mark.slow


SENDERS = 3 * FULL_BUFFERS
APPENDS = 40
UNFINISHED = command("ECHO", bytes(16 * limits.RECEIVE_BUFFER_BYTES))[:-1]


async def test_between_turns_only_a_few_busy_senders_are_read_from(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A sender is busy if it has filled a buffer in the last turn, or waits to be read from.

    Any other sender has run out of data. The node has to read from it once to learn that it has
    more, as from a new one, and the kernel decides how many of those come in one turn.
    """
    busy: set[RespConnection] = set()
    filled: list[RespConnection] = []
    again = [0]
    """By turn: the buffers that busy senders have filled."""
    updated, turn = RespConnection.buffer_updated, ServedNode.drain

    def count(connection: RespConnection, size_bytes: int) -> None:
        if size_bytes == limits.RECEIVE_BUFFER_BYTES:
            again[-1] += connection in busy or connection in filled
            filled.append(connection)
        updated(connection, size_bytes)

    def count_turn(served: ServedNode) -> object:
        nonlocal busy
        busy = {it for it in busy if it in it.traffic.waiting_to_read}.union(filled)
        filled.clear()
        again.append(0)
        return turn(served)

    monkeypatch.setattr(RespConnection, "buffer_updated", count)
    monkeypatch.setattr(
        "eraft.node.assembly.Node", type("Node", (ServedNode,), {"drain": count_turn})
    )
    async with serving(node.options()) as server:
        streams = [await Stream.to(node.client) for _ in range(SENDERS)]
        for stream in streams:
            stream.writer.write(UNFINISHED)
        # Some are through while others have hardly begun.
        parsers = [connection.conversation.parser for connection in server.shell.traffic.clients]
        await until(lambda: any(it.buffered_bytes == len(UNFINISHED) for it in parsers))
        assert min(it.buffered_bytes for it in parsers) < len(UNFINISHED) // 2
        await until(lambda: all(it.buffered_bytes == len(UNFINISHED) for it in parsers))
        for stream in streams:
            stream.writer.close()
    assert sum(again) > SENDERS
    assert max(again) < 2 * FULL_BUFFERS


@pytest.mark.system
async def test_a_pipeline_is_answered_to_its_end_although_nothing_more_is_sent(node: Node) -> None:
    """Also if the client takes its replies late."""
    async with serving(node.options()) as server:
        stream = await Stream.to(node.client)
        stream.writer.write(command("COMMAND") * 1000 + command("PING"))
        stream.writer.write_eof()
        await until(lambda: any(it.conversation.output_full for it in server.shell.traffic.clients))
        replies = await stream.rest()
        stream.writer.close()
        assert replies.endswith(b"+PONG\r\n")


async def test_a_connection_that_waits_to_read_on_needs_no_other_event(node: Node) -> None:
    """Nor a tick: there is none."""
    async with serving(node.options(tick_s=1e6)) as server:
        streams = [await Stream.to(node.client) for _ in range(SENDERS)]
        assert [await stream.ask("PING") for stream in streams] == [b"+PONG\r\n"] * SENDERS
        for connection in server.shell.traffic.clients:
            connection.transport.pause_reading()
            server.shell.traffic.waiting_to_read.append(connection)
        server.shell.schedule()
        assert await streams[-1].ask("PING") == b"+PONG\r\n"
        for stream in streams:
            stream.writer.close()


async def test_a_connection_that_is_paused_does_not_read_on_in_its_turn(node: Node) -> None:
    async with serving(node.options()) as server:
        stream = await Stream.to(node.client)
        assert await stream.ask("PING") == b"+PONG\r\n"
        (connection,) = server.shell.traffic.clients
        connection._pause()
        server.shell.traffic.waiting_to_read.append(connection)
        server.shell.traffic.resume_reading()
        assert not connection.transport._reads
        connection._read_on_if_possible()
        assert await stream.ask("PING") == b"+PONG\r\n"
        stream.writer.close()


@pytest.mark.ci
async def test_the_values_that_many_clients_append_to_are_not_all_read_in_one_turn(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with serving(node.options()) as server:
        await open_cluster(server)
        stream = await Stream.to(node.client)
        for number in range(APPENDS):
            assert await stream.ask("SET", number, bytes(limits.MIB)) == b"+OK\r\n"
        stream.writer.close()
    copied = [0]
    """By turn: what had been read by then."""
    turn = ServedNode.drain

    def note(served: ServedNode) -> object:
        copied.append(served.store.copied_bytes)
        return turn(served)

    monkeypatch.setattr("eraft.node.assembly.Node", type("Node", (ServedNode,), {"drain": note}))
    for name in ("HOLD_NO_LEADER_S", "ANSWER_DEADLINE_S"):  # a busy machine answers late
        monkeypatch.setattr(limits, name, WAIT_S)
    monkeypatch.setattr(proposals, "PROPOSED_S", WAIT_S)
    async with serving(node.options()) as server:  # after a restart no size is known
        await until(lambda: any(server.node.service.batches.admit))
        streams = [await Stream.to(node.client) for _ in range(APPENDS)]
        for number, stream in enumerate(streams):
            stream.writer.write(command("APPEND", number, "x"))
        for stream in streams:
            assert await stream.reader.readline() == b":%d\r\n" % (limits.MIB + 1)
            stream.writer.close()
    assert copied[-1] > APPENDS * limits.MIB
    assert max(after - before for before, after in pairwise(copied)) < 2 * limits.ANSWER_WORK_BYTES


async def test_many_new_clients_are_accepted_at_once_and_served_by_and_by(node: Node) -> None:
    """Otherwise the kernel would drop some of them, or the others would have to wait."""
    async with serving(node.options()) as server:
        host, _, port = node.client.rpartition(":")
        sockets = [socket.create_connection((host, int(port))) for _ in range(400)]
        accepted, begun = [0], [0]
        while begun[-1] < len(sockets):
            await asyncio.sleep(0)
            accepted.append(len(server.shell.traffic.clients))
            begun.append(sum(client.open for client in server.shell.traffic.clients))
        assert max(now - before for before, now in pairwise(accepted)) > 50
        assert max(now - before for before, now in pairwise(begun)) < 20
        for sock in sockets:
            sock.close()


async def test_an_error_of_a_new_client_keeps_no_other_one_waiting(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    start = PlainTransport.start
    broken = []

    def fail_once(transport: PlainTransport) -> None:
        if not broken:
            broken.append(transport)
            raise OSError(errno.ENOSPC, "No space left on device")  # as epoll may say
        start(transport)

    monkeypatch.setattr(PlainTransport, "start", fail_once)
    async with serving(node.options()):
        host, _, port = node.client.rpartition(":")
        first, second = (socket.create_connection((host, int(port))) for _ in range(2))
        stream = Stream(*await asyncio.open_connection(sock=second))
        assert await stream.ask("PING") == b"+PONG\r\n"
        stream.writer.close()
        first.close()
