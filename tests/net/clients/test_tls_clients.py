"""Clients that speak TLS, whatever the sizes in which their bytes come and go."""

from __future__ import annotations

import asyncio
import random
import shutil
import socket
import ssl
import struct
import weakref
from asyncio.subprocess import PIPE
from contextlib import suppress
from pathlib import Path

import pytest

from eraft import limits
from eraft.net.server import Server
from tests.cluster.nodes import command
from tests.net.serving import Stream, serving_tls, trusting, until

pytestmark = pytest.mark.slow


@pytest.mark.system
async def test_every_reply_comes_whole(tmp_path: Path) -> None:
    async with serving_tls(tmp_path) as server:
        await asyncio.gather(*(talk(server, seed) for seed in range(8)))


async def talk(server: Server, seed: int) -> None:
    """Send commands in pieces of any size, and read the replies now and then."""
    chance = random.Random(seed)
    stream = await Stream.with_tls(server)
    for _ in range(10):
        sent, expected = b"", b""
        for _ in range(chance.choice((1, 30))):
            value = chance.randbytes(chance.choice((0, 1, 100, 17_000, 300_000)))
            sent += command("SET", seed, value) + command("GET", seed) * 3
            expected += b"+OK\r\n" + b"$%d\r\n%b\r\n" % (len(value), value) * 3
        at = 0
        while at < len(sent):
            size_bytes = chance.choice((1, 5, 16_384, 16_385, 1_000_000))
            stream.writer.write(sent[at : at + size_bytes])
            at += size_bytes
            if chance.random() < 0.3:
                await asyncio.sleep(0)
        await asyncio.sleep(chance.choice((0, 0.05)))
        assert await stream.reader.readexactly(len(expected)) == expected
    stream.writer.write(command("ECHO", "last") + command("QUIT"))
    assert await stream.rest() == b"$4\r\nlast\r\n+OK\r\n"
    stream.writer.close()


async def test_commands_that_come_with_the_end_are_executed(tmp_path: Path) -> None:
    """Writes and reads wait for each other, so the client is not read from for a while."""
    async with serving_tls(tmp_path) as server:
        context = trusting(server)
        incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        tls = context.wrap_bio(incoming, outgoing, server_hostname="127.0.0.1")
        stream = await Stream.to(server.options.client_tls)
        while True:
            try:
                tls.do_handshake()
                break
            except ssl.SSLWantReadError:
                stream.writer.write(outgoing.read())
                incoming.write(await stream.reader.read(100_000))
        for number in range(20):
            tls.write(command("SET", "k", number) + command("GET", "k"))
        with suppress(ssl.SSLWantReadError):
            tls.unwrap()
        stream.writer.write(outgoing.read())
        incoming.write(await stream.rest())
        expected = b"".join(b"+OK\r\n$%d\r\n%d\r\n" % (len(str(n)), n) for n in range(20))
        received = b""
        with suppress(ssl.SSLZeroReturnError):
            while found := tls.read(10_000):
                received += found
        assert received == expected
        stream.writer.close()


@pytest.mark.ci
async def test_clients_that_reset_their_connections_are_forgotten(tmp_path: Path) -> None:
    async with serving_tls(tmp_path) as server:  # which waits until there are no clients
        context = trusting(server)

        def send_and_reset() -> None:
            host, _, port = server.options.client_tls.rpartition(":")
            for _ in range(100):
                with socket.create_connection((host, int(port))) as plain:
                    sock = context.wrap_socket(plain, server_hostname=host)
                    sock.sendall(command("PING"))
                    sock.recv(100)
                    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                    sock.sendall(command("SET", "k", bytes(100_000))[:1000])
                    sock.close()

        await asyncio.to_thread(send_and_reset)


async def test_a_client_that_reads_again_is_read_from_again(tmp_path: Path) -> None:
    """Also if the last bytes go out with a new reply, not because the socket has room."""
    async with serving_tls(tmp_path) as server:
        context = trusting(server)
        host, _, port = server.options.client_tls.rpartition(":")
        plain = await asyncio.to_thread(socket.create_connection, (host, int(port)))
        client = await asyncio.to_thread(context.wrap_socket, plain, server_hostname=host)
        (connection,) = server.shell.traffic.clients
        await until(lambda: connection.open)
        connection.transport.write(bytes(2 * limits.CLIENT_OUTPUT_BYTES))
        assert connection.conversation.output_full
        client.setblocking(False)
        while connection.conversation.output_full:
            with suppress(ssl.SSLWantReadError):
                while client.recv(1_000_000):
                    pass
            connection.transport.write(b"x")
            await asyncio.sleep(0)
        client.close()


async def test_records_that_wait_count_as_memory(tmp_path: Path) -> None:
    """The node holds them besides their plaintext."""
    async with serving_tls(tmp_path) as server:
        stream = await Stream.with_tls(server)
        assert await stream.ask("PING") == b"+PONG\r\n"
        (connection,) = server.shell.traffic.clients
        transport = connection.transport
        while not transport.get_write_buffer_size():
            transport.write(bytes(50_000))
        assert transport.get_write_buffer_size() == 100_000
        stream.reset()


async def test_a_client_without_a_certificate_is_told_so(tmp_path: Path) -> None:
    async with serving_tls(tmp_path, tls_client_certs=True) as server:
        stream = await Stream.with_tls(server)
        with pytest.raises(ssl.SSLError, match="CERTIFICATE_REQUIRED"):
            await stream.ask("PING")
        stream.writer.close()


@pytest.mark.system
async def test_replies_wait_for_a_client_that_does_not_read(tmp_path: Path) -> None:
    async with serving_tls(tmp_path) as server:
        stream = await Stream.with_tls(server)
        value = bytes(limits.VALUE_SIZE_BYTES)
        assert await stream.ask("SET", "k", value) == b"+OK\r\n"
        stream.writer.write(command("GET", "k") * 100)
        (connection,) = server.shell.traffic.clients
        await until(lambda: connection.conversation.output_full)
        reply = b"$%d\r\n%b\r\n" % (len(value), value)
        for _ in range(100):
            assert await stream.reader.readexactly(len(reply)) == reply
        assert await stream.ask("PING") == b"+PONG\r\n"
        stream.reset()


async def test_clients_in_their_handshake_count_and_have_a_deadline(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, no_collector: None
) -> None:
    monkeypatch.setattr(limits, "TLS_HANDSHAKE_S", 0.5)
    async with serving_tls(tmp_path) as server:
        server.ports.clients.limit = 3
        silent = [await Stream.to(server.options.client_tls) for _ in range(3)]
        for stream in silent:
            stream.writer.write(b"\x16")
        await until(lambda: len(server.shell.traffic.clients) == 3)
        kept = [weakref.ref(connection) for connection in server.shell.traffic.clients]
        refused = await Stream.to(server.options.client_tls)
        assert await refused.rest() == b"-ERR max number of clients reached\r\n"
        for stream in silent:
            assert await stream.rest() == b""
            stream.writer.close()
        refused.writer.close()
        await until(lambda: all(connection() is None for connection in kept))
        stream = await Stream.with_tls(server)
        assert await stream.ask("PING") == b"+PONG\r\n"
        stream.reset()


async def test_clients_without_tls_are_told_so(tmp_path: Path) -> None:
    async with serving_tls(tmp_path) as server:
        stream = await Stream.to(server.options.client_tls)
        assert await stream.ask("PING") == b"-ERR this port takes only TLS\r\n"
        stream.writer.close()


@pytest.mark.skipif(not shutil.which("openssl"), reason="needs openssl")
async def test_a_client_may_ask_for_small_records_and_for_new_keys(tmp_path: Path) -> None:
    """Python's `ssl` can do neither. For s_client, a line with K asks for new keys."""
    async with serving_tls(tmp_path) as server:
        client = await asyncio.create_subprocess_exec(
            *("openssl", "s_client", "-connect", server.options.client_tls, "-maxfraglen", "512"),
            stdin=PIPE,
            stdout=PIPE,
            stderr=PIPE,
        )
        assert client.stdin and client.stdout and client.stderr
        for letter in (b"a", b"b", b"c"):
            client.stdin.write(b"ECHO %b\r\n" % (letter * 3000))
            await client.stdout.readuntil(b"$3000\r\n%b\r\n" % (letter * 3000))
            client.stdin.write(b"K\n")
            await client.stderr.readuntil(b"KEYUPDATE\n")
        await client.communicate(b"")
