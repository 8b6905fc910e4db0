"""A pipeline whose client closes without reading is executed, as far as the node has it."""

import asyncio
import socket
import struct
import weakref
from collections.abc import Iterator
from pathlib import Path

import pytest

from eraft import limits
from eraft.net.clients.connections import ClientConnection
from eraft.net.server import Server
from eraft.shardkv import scan
from eraft.types import split_address
from tests.cluster.nodes import command
from tests.net.serving import Stream, serving_tls, trusting, until

pytestmark = pytest.mark.slow

READ = command("HGETALL", "{n}none")
INCR = command("INCR", "n")
SCRIPT = command("EVAL", "return redis.call('INCR', KEYS[1])", 1, "n")
PIPELINES = {
    "reads between": (READ + INCR) * 10,
    "scripts": READ + SCRIPT * 5 + READ + (SCRIPT + INCR) * 2 + INCR,
    "transactions": (READ + command("MULTI") + INCR + SCRIPT + command("EXEC")) * 5,
    "quit": (READ + INCR) * 3 + INCR + SCRIPT * 6 + command("QUIT") + INCR,
    "a torn end": (READ + INCR) * 10 + command("MULTI") + INCR + command("EXEC")[:-1],
    "a protocol error": (READ + INCR) * 10 + b"*x\r\n" + INCR,
    "a blocking pop": (READ + INCR) * 10 + command("BLPOP", "{n}jobs", 0) + INCR,
}
"""Each adds 10 to n."""


@pytest.fixture(autouse=True)
def no_timers(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let connections end only because their work is done."""
    monkeypatch.setattr(limits, "HALF_CLOSED_S", 3600)
    monkeypatch.setattr(limits, "RESET_INPUT_S", 3600)


async def connect(server: Server, tls: bool = False) -> tuple[socket.socket, ClientConnection]:
    """Return a blocking socket, during whose calls the node stands still, and the node's end."""

    def served() -> socket.socket:
        options = server.options
        sock = socket.create_connection(
            split_address(options.client_tls if tls else options.client)
        )
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            sock = trusting(server).wrap_socket(sock, server_hostname="127.0.0.1")
        sock.sendall(command("PING"))
        assert sock.recv(100) == b"+PONG\r\n"
        return sock

    return await asyncio.to_thread(served), list(server.shell.traffic.clients)[-1]


def reset(sock: socket.socket) -> None:
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    sock.close()


async def take_count(server: Server) -> int:
    """Return n once all clients are forgotten, and delete it."""
    await until(lambda: not server.shell.traffic.clients)
    assert not server.node.service.memory.held_bytes
    stream = await Stream.to(server.options.client)
    count = int((await stream.ask("INCRBY", "n", 0))[1:])
    await stream.ask("DEL", "n")
    stream.writer.close()
    return count


@pytest.mark.ci
@pytest.mark.parametrize("mode", ["cluster", "standalone"])
async def test_a_pipeline_is_executed_up_to_a_blocking_command(
    tmp_path: Path, mode: str, no_collector: None
) -> None:
    async with serving_tls(tmp_path, mode) as server:
        other = await Stream.to(server.options.client)
        assert await other.ask("RPUSH", "{n}jobs", "a") == b":1\r\n"
        other.writer.close()
        kept = []
        for name, pipeline in PIPELINES.items():
            for tls, end in ((False, socket.socket.close), (False, reset), (True, reset)):
                sock, connection = await connect(server, tls)
                kept.append(weakref.ref(connection))
                sock.sendall(pipeline)
                end(sock)
                assert await take_count(server) == 10, (name, tls, end)
        del connection
        await until(lambda: all(it() is None for it in kept))
        other = await Stream.to(server.options.client)
        assert await other.ask("LLEN", "{n}jobs") == b":1\r\n"
        other.writer.close()


async def test_a_plain_pop_with_a_ticket_does_not_end_the_pipeline(tmp_path: Path) -> None:
    async with serving_tls(tmp_path) as server:
        other = await Stream.to(server.options.client)
        assert await other.ask("CONFIG", "SET", "redeliver", "all") == b"+OK\r\n"
        other.writer.close()
        sock, _ = await connect(server)
        sock.sendall(command("LPOP", "{n}jobs") * 10 + INCR * 10)
        reset(sock)
        assert await take_count(server) == 10


async def leave_in_the_kernel(server: Server, data: bytes, tls: bool = False) -> None:
    """Send two INCRs that pause the node's reading, then `data`; reset the connection."""
    sock, connection = await connect(server, tls)
    pause = await Stream.to(server.options.client)
    await pause.ask("CLIENT", "PAUSE", 3_600_000, "WRITE")
    sock.sendall(INCR + INCR)
    await until(lambda: connection.paused)
    sock.sendall(data)
    reset(sock)
    connection.transport.write(b"+a reply\r\n")
    assert connection.transport.is_closing()
    assert connection.conversation.session.input_ended  # at once, as a pop may be in this turn
    await pause.ask("CLIENT", "UNPAUSE")
    pause.writer.close()


async def test_input_that_only_the_kernel_has_is_executed_while_there_is_memory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    async with serving_tls(tmp_path) as server:
        for tls in (False, True):
            await leave_in_the_kernel(server, INCR * 2000, tls)
            assert await take_count(server) == 2002
        monkeypatch.setattr(server.node.service.memory, "limit_bytes", 2000 * len(INCR))
        await leave_in_the_kernel(server, INCR * 2000)
        assert await take_count(server) == 2
        assert "dropped because memory is scarce" in caplog.text


async def test_commands_behind_unread_replies_are_executed_unless_the_client_is_killed(
    tmp_path: Path,
) -> None:
    async with serving_tls(tmp_path) as server:
        for is_killed in (False, True):
            sock, connection = await connect(server)
            client, get = connection.conversation, command("GET", "{n}large")
            sock.sendall(command("SETRANGE", "{n}large", limits.MIB - 1, "x") + get * 40 + INCR)
            await until(lambda client=client: client.output_full)
            sock.close()
            if is_killed:
                client.close("CLIENT KILL")
            assert await take_count(server) == (not is_killed)


async def test_the_work_for_a_client_that_is_gone_has_a_deadline(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def endless(*_: object) -> Iterator[int]:
        while True:
            yield 0

    monkeypatch.setattr(scan, "execute", endless)
    monkeypatch.setattr(limits, "RESET_INPUT_S", 0.3)
    async with serving_tls(tmp_path) as server:
        await leave_in_the_kernel(server, command("DBSIZE") + INCR)
        await until(lambda: not server.shell.traffic.clients and not server.node.turn.jobs)
        assert "dropped after 0.3 s" in caplog.text
