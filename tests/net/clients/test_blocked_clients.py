"""The end of a blocked client is seen at once, even behind further commands."""

import asyncio
import socket
import weakref
from pathlib import Path

import pytest

from eraft import limits
from eraft.types import split_address
from tests.cluster.nodes import command
from tests.net.serving import Stream, serving_tls, until

pytestmark = pytest.mark.slow


async def test_clients_that_hang_up_get_no_element_and_are_freed(
    tmp_path: Path, no_collector: None, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "HALF_CLOSED_S", 3600)  # no timer may keep them
    async with serving_tls(tmp_path) as server:
        service, traffic = server.node.service, server.shell.traffic
        streams = [await Stream.to(server.options.client) for _ in range(2)]
        streams += [await Stream.with_tls(server) for _ in range(2)]
        behind = command("ECHO", "x" * 2 * limits.RECEIVE_BUFFER_BYTES)
        for stream in streams:
            stream.writer.write(command("BLPOP", "k", 0) + behind)
        await until(
            lambda: sum(it.input_bytes for it in service.clients.values()) == 4 * len(behind)
        )
        await until(lambda: service.count_waits() == 4)
        kept = [weakref.ref(it) for it in (*traffic.clients, *service.clients.values())]
        for polite, gone in (streams[:2], streams[2:]):
            polite.writer.close()
            gone.reset()
        await until(lambda: all(it() is None for it in kept))
        assert (service.count_waits(), service.memory.held_bytes) == (0, 0)
        await until(lambda: service.tickets.is_settled)
        other = await Stream.to(server.options.client)
        assert await other.ask("RPUSH", "k", "a") == b":1\r\n"
        assert await other.ask("RPUSH", "k", "b") == b":2\r\n"
        other.writer.close()


async def test_a_client_that_has_hung_up_before_it_is_accepted_gets_no_element(
    tmp_path: Path,
) -> None:
    async with serving_tls(tmp_path) as server:
        other = await Stream.to(server.options.client)
        assert await other.ask("RPUSH", "k", "a") == b":1\r\n"
        with socket.create_connection(split_address(server.options.client)) as sock:
            sock.sendall(command("BLPOP", "k", 0))  # the node's event loop stands still meanwhile
            sock.shutdown(socket.SHUT_WR)
            sock.setblocking(False)
            assert await asyncio.get_running_loop().sock_recv(sock, 100) == b""
        await until(lambda: server.node.service.tickets.is_settled)
        assert await other.ask("RPUSH", "k", "b") == b":2\r\n"
        other.writer.close()


async def test_a_read_that_need_not_wait_is_answered_before_the_end_of_its_input(
    tmp_path: Path,
) -> None:
    async with serving_tls(tmp_path) as server:
        stream = await Stream.to(server.options.client)
        await stream.ask("EVAL", "redis.call('XADD', KEYS[1], '1-1', 'a', 'b') return 1", 1, "s")
        (connection,) = server.node.service.clients.values()
        connection.has_eof = lambda: True  # a real FIN would race with the read
        reply = await stream.ask("XREAD", "BLOCK", 0, "STREAMS", "s", 0)
        stream.writer.close()
        assert reply.startswith(b"*1\r\n")


@pytest.mark.ci
@pytest.mark.parametrize("reads", [True, False])
async def test_an_element_stays_in_its_ticket_until_the_kernel_has_all_of_it(
    tmp_path: Path, reads: bool
) -> None:
    async with serving_tls(tmp_path) as server:
        count, element = server.node.service.context.count_tickets, "x" * 12 * limits.MIB
        other, worker = [await Stream.to(server.options.client) for _ in range(2)]
        assert await other.ask("RPUSH", "k", element) == b":1\r\n"
        worker.writer.write(command("BLMOVE", "k", "{k}2", "LEFT", "LEFT", 0))
        transports = [it.transport for it in server.shell.traffic.clients]
        await until(lambda: any(it.get_write_buffer_size() for it in transports))
        assert await other.ask("LLEN", "k") == b":0\r\n"
        assert count() == (0, 1, 0)
        if reads:
            await worker.reader.readexactly(len(element) + 13)
            await until(lambda: not count().undelivered)
        worker.reset()
        await until(lambda: count() == (0, 0, not reads))
        assert await other.ask("LLEN", "k") == b":%d\r\n" % (not reads)
        other.writer.close()
