"""Clients that write much before they read: the node stops to work for them until they do."""

import socket
import sys
from pathlib import Path

import pytest

from eraft import limits
from eraft.net.clients.connections import ClientConnection
from eraft.net.server import Server
from tests.cluster.nodes import command
from tests.net.serving import Stream, serving_tls, until

pytestmark = pytest.mark.system

MEMORY_BYTES = limits.COMMAND_SIZE_BYTES


async def not_reading(server: Server, tls: bool = False) -> tuple[Stream, ClientConnection]:
    """Return the only client of a node, and the node's side of its connection."""
    stream = await (Stream.with_tls(server) if tls else Stream.to(server.options.client))
    # By itself the kernel lets this buffer grow, on some machines until all replies fit in it.
    sock = stream.writer.get_extra_info("socket")
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1_000_000)
    assert await stream.ask("PING") == b"+PONG\r\n"
    (connection,) = server.shell.traffic.clients
    return stream, connection


def unsent_memory_bytes(connection: ClientConnection) -> int:
    """Return the memory that the replies in a transport really take."""
    views = connection.transport._unsent
    return sum(sys.getsizeof(it) + sys.getsizeof(it.obj) for it in views)


@pytest.mark.parametrize("tls", [False, True], ids=["plain", "tls"])
async def test_the_node_waits_each_time_that_a_client_does_not_read(
    tmp_path: Path, tls: bool
) -> None:
    async with serving_tls(tmp_path) as server:
        stream, connection = await not_reading(server, tls)
        for _ in range(2):
            stream.writer.write(command("COMMAND") * 1000 + command("PING"))
            await until(lambda: connection.conversation.output_full)
            last = b""
            while not last.endswith(b"+PONG\r\n"):
                last = last[-7:] + await stream.reader.read(1_000_000)
            await until(lambda: not connection.conversation.output_full)
        stream.writer.close()


@pytest.mark.parametrize("tls", [False, True], ids=["plain", "tls"])
@pytest.mark.parametrize("protocol", [2, 3])
async def test_the_commands_of_a_subscriber_wait_once_it_has_too_much_to_read(
    tmp_path: Path, tls: bool, protocol: int
) -> None:
    async with serving_tls(tmp_path, client_memory_bytes=MEMORY_BYTES) as server:
        stream, connection = await not_reading(server, tls)
        counts, count = connection.conversation.counts, MEMORY_BYTES // limits.MIB - 2
        sent = command("HELLO", protocol) + command("SUBSCRIBE", "news")
        sent += command("PING", "~" * limits.MIB) * count + command("PING", "end")
        all_bytes = counts.input_bytes + len(sent)
        stream.writer.write(sent)
        await until(lambda: counts.input_bytes == all_bytes)
        assert connection.transport.get_write_buffer_size() < MEMORY_BYTES / 2
        received = bytearray()
        while not received.endswith(b"end\r\n"):
            received += await stream.reader.read(limits.MIB)
        assert received.count(b"~") == count * limits.MIB
        stream.writer.close()


@pytest.mark.parametrize("tls", [False, True], ids=["plain", "tls"])
async def test_small_replies_that_wait_take_about_their_own_size(tmp_path: Path, tls: bool) -> None:
    async with serving_tls(tmp_path) as server:
        stream, connection = await not_reading(server, tls)
        transport, count = connection.transport, 0
        while transport.get_write_buffer_size() < limits.MIB:
            transport.write(b"+%0*d\r\n" % (40 if transport.unsent_bytes else 4000, count))
            count += 1
        assert unsent_memory_bytes(connection) < 1.1 * limits.MIB
        assert [int(await stream.reader.readline()) for _ in range(count)] == [*range(count)]
        stream.writer.close()


async def test_the_rest_of_a_large_reply_does_not_keep_all_of_it(tmp_path: Path) -> None:
    async with serving_tls(tmp_path) as server:
        stream, connection = await not_reading(server)
        transport, left_bytes = connection.transport, 32 * limits.MIB
        transport.write(bytes(left_bytes))
        while left_bytes:
            assert unsent_memory_bytes(connection) < 2 * transport.unsent_bytes + limits.KIB
            left_bytes -= len(await stream.reader.read(limits.MIB))
        stream.writer.close()


@pytest.mark.parametrize(
    ("first", "words"),
    [("MULTI", ["INCR"]), ("MULTI", ["CLIENT", "SETNAME"]), ("PING", ["WATCH"])],
    ids=["fast path", "slow path", "watched keys"],
)
async def test_a_transaction_counts_even_if_each_of_its_commands_is_small(
    tmp_path: Path, first: str, words: list[str]
) -> None:
    async with serving_tls(tmp_path, "standalone") as server:
        stream, _ = await not_reading(server)
        memory = server.node.service.memory
        await stream.ask(first)
        for number in range(100):
            assert await stream.ask(*words, f"{number:0200}") in (b"+QUEUED\r\n", b"+OK\r\n")
        assert memory.held_bytes >= 100 * 200
        assert await stream.ask("RESET") == b"+RESET\r\n"
        assert not memory.held_bytes
        stream.writer.close()


async def test_small_commands_of_a_transaction_wait_for_memory(tmp_path: Path) -> None:
    async with serving_tls(tmp_path) as server:
        first, _ = await not_reading(server)
        second = await Stream.to(server.options.client)
        server.node.service.memory.limit_bytes = 64 * limits.KIB
        await first.ask("MULTI")
        await second.ask("MULTI")
        for _ in range(40):
            assert await first.ask("SET", "k", "x" * 1000) == b"+QUEUED\r\n"
        for _ in range(40):
            if not server.shell.traffic.paused:
                assert await second.ask("SET", "k", "x" * 1000) == b"+QUEUED\r\n"
        assert len(server.shell.traffic.paused) == 1
        assert await first.ask("DISCARD") == await second.ask("DISCARD") == b"+OK\r\n"
        first.writer.close()
        second.writer.close()
