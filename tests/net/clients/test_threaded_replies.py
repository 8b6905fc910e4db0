"""A node whose I/O thread sends the replies: order, slow readers, jobs in flight, and the stop."""

import asyncio
import fcntl
import select
import socket
import ssl
import struct
import threading
from contextlib import ExitStack, asynccontextmanager, suppress

import pytest

from eraft import limits
from eraft._impl import io_thread
from tests.cli.local import WAIT_S
from tests.cluster.nodes import command
from tests.net.serving import serving_tls, trusting, until

pytestmark = pytest.mark.slow

LARGE = bytes(range(256)) * 60
"""The thread takes this, but the kernel's buffers of a `Client` do not."""
POP = command("BLPOP", "k", 0)
SENDS = "io_threaded_writes_processed"


def bulk(data):
    return b"$%d\r\n%b\r\n" % (len(data), data)


def popped(job):
    return b"*2\r\n" + bulk(b"k") + bulk(job)


class Client:
    """A blocking socket with small buffers, and the node's side of it."""

    def __init__(self, sock, connection):
        self.sock, self.connection, self.transport = sock, connection, connection.transport

    def read_now(self, size_bytes):
        data = b""
        with suppress(ConnectionError):
            while len(data) < size_bytes and (piece := self.sock.recv(size_bytes - len(data))):
                data += piece
        return data

    async def read(self, size_bytes=limits.MIB):
        return await asyncio.to_thread(self.read_now, size_bytes)

    async def expect(self, replies):
        assert await self.read(len(replies)) == replies

    async def ask(self, commands, replies=b""):
        await asyncio.to_thread(self.sock.sendall, commands)
        await self.expect(replies)

    def echo(self, data):
        """Let the node answer a command before any other event, so that no tick comes between."""
        self.connection.conversation.receive(memoryview(command("ECHO", data)))


@pytest.fixture(params=["running", "starved"])
def any_thread(request, monkeypatch):
    """A starved thread never runs, so each reply is still queued when the next thing happens."""

    class Starved(threading.Thread):
        def start(self):
            pass

    if request.param == "starved":
        monkeypatch.setattr(io_thread, "Thread", Starved)


@pytest.fixture(params=["client", "client_tls"])
def serve(request, tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "TICKET_GRACE_S", 0.2)

    @asynccontextmanager
    async def serve(setting="always"):
        async def connect():
            sock = stack.enter_context(socket.socket())
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2 * limits.KIB)
            sock.settimeout(WAIT_S)
            sock.connect(listener.getsockname())
            accepted, _ = listener.accept()
            accepted.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 2 * limits.KIB)
            accepted.setblocking(False)
            server.ports.accepts[request.param](accepted)
            *_, connection = server.shell.traffic.clients
            if request.param == "client_tls":
                wrap = trusting(server).wrap_socket
                sock = await asyncio.to_thread(wrap, sock, server_hostname="127.0.0.1")
                stack.enter_context(sock)
            await until(lambda: connection.open)
            return Client(sock, connection)

        async with serving_tls(tmp_path, io_thread=setting) as server:
            with ExitStack() as stack, socket.create_server(("127.0.0.1", 0)) as listener:
                yield server, connect

    return serve


def echo(clients, data):
    """Answer clients in one batch."""
    for client in clients:
        client.echo(data)
    clients[0].connection.traffic.sockets.flush()


async def count_returned(server):
    count = server.node.service.context.count_tickets
    await until(lambda: not count().undelivered)
    return count().returned


async def waiting_worker(server, connect):
    """Return a worker that waits for its second job: the event loop itself sends a first one."""
    worker = await connect()
    await worker.ask(command("RPUSH", "k", "a") + POP, b":1\r\n" + popped(b"a"))
    await worker.ask(POP)
    await until(lambda: worker.connection.conversation.session.blocked)
    assert await count_returned(server) == 0
    return worker


async def push(connect, job):
    await (await connect()).ask(command("RPUSH", "k", job), b":1\r\n")


async def test_the_thread_works_only_for_many_clients_at_once(serve):
    async with serve("on") as (server, connect):
        clients = [await connect() for _ in range(limits.IO_THREAD_BATCH)]
        thread = server.shell.traffic.sockets.thread
        too_large = bytes(limits.IO_THREAD_SEND_BYTES)
        for some, data, sends in ((clients[1:], b"a", 0), (clients, b"b", len(clients))):
            echo(some, data)
            assert all(it.read_now(len(bulk(data))) == bulk(data) for it in some)
            thread.settle_all()
            assert thread.sends == sends
        await until(lambda: server.node.counters[SENDS] == len(clients))
        echo(clients, too_large)
        assert all(it.transport.unsent_bytes for it in clients), "the event loop has tried them"


@pytest.mark.usefixtures("any_thread")
async def test_replies_keep_their_order_while_the_thread_goes_on_and_off(serve):
    async with serve("on") as (_, connect):
        clients = [await connect() for _ in range(limits.IO_THREAD_BATCH)]
        values = [b"a", b"b", b"c", b"d", LARGE, b"e", b"f", b"g"]
        for index, data in enumerate(values):
            echo(clients[:1] if index % 2 else clients, data)
        await clients[0].expect(b"".join(map(bulk, values)))
        await clients[1].expect(b"".join(map(bulk, values[::2])))


@pytest.mark.usefixtures("any_thread")
async def test_a_slow_reader_that_is_paused_gets_all_replies(serve):
    async with serve() as (_, connect):
        client = await connect()
        client.transport.set_write_buffer_limits(high=limits.KIB)
        client.transport.pause_reading()
        echo([client], LARGE)
        await until(lambda: client.connection.conversation.output_full)
        await client.ask(command("PING"), bulk(LARGE))
        client.transport.resume_reading()
        await client.expect(b"+PONG\r\n")


async def test_the_rest_of_a_short_send_needs_no_tick_and_counts_as_memory(serve):
    async with serve() as (server, connect):
        client, sockets = await connect(), server.shell.traffic.sockets
        echo([client], LARGE)
        with select.epoll() as epoll:
            epoll.register(sockets)
            assert epoll.poll(WAIT_S)
        sockets.receive()
        sockets.flush()
        assert client.connection.counted
        await client.expect(bulk(LARGE))


@pytest.mark.usefixtures("any_thread")
async def test_a_close_waits_for_a_queued_reply(serve):
    async with serve() as (_, connect):
        client = await connect()
        echo([client], LARGE)
        client.transport.close()
        assert await client.read() == bulk(LARGE)


@pytest.mark.usefixtures("any_thread")
async def test_a_queued_reply_never_reaches_the_next_owner_of_its_descriptor(serve):
    async with serve() as (server, connect):
        client = await connect()
        near, far = socket.socketpair()
        echo([client], b"secret")
        client.connection.abort()
        reused = fcntl.fcntl(near, fcntl.F_DUPFD, client.transport.fd)
        with near, far, socket.socket(fileno=reused):
            server.shell.traffic.sockets.thread.settle_all()
            near.sendall(b"own")
            assert far.recv(100) == b"own"
        assert await client.read() == bulk(b"secret")


@pytest.mark.usefixtures("any_thread")
@pytest.mark.parametrize("resets", [False, True], ids=["hang-up", "reset"])
async def test_a_job_returns_if_its_worker_leaves_just_before_the_send(serve, resets):
    async with serve() as (server, connect):
        worker = await waiting_worker(server, connect)
        worker.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", resets, 0))

        def leave():
            worker.sock.close()
            worker.connection.on_output()

        worker.connection.conversation.replies.on_output = leave
        await push(connect, b"job")
        assert await count_returned(server) == 1
        await (await connect()).ask(command("LPOP", "k"), bulk(b"job"))


@pytest.mark.usefixtures("any_thread")
@pytest.mark.parametrize("reads", [False, True])
async def test_a_pop_behind_a_short_send_confirms_the_job_only_once_it_is_read(serve, reads):
    async with serve() as (server, connect):
        worker = await waiting_worker(server, connect)
        await worker.ask(command("BLPOP", "other", 0))
        await push(connect, LARGE)
        await until(lambda: worker.transport.unsent_bytes)
        if reads:
            await worker.expect(popped(LARGE))
        else:
            worker.sock.close()
        assert await count_returned(server) == (not reads)


@pytest.mark.usefixtures("any_thread")
async def test_a_queued_reply_is_written_but_not_acknowledged(serve):
    async with serve() as (_, connect):
        client = await connect()
        transport = client.transport
        echo([client], LARGE)
        end_bytes = transport.written_bytes
        assert transport.count_acknowledged() < len(LARGE) < end_bytes
        await client.expect(bulk(LARGE))
        await until(lambda: transport.count_acknowledged() >= end_bytes)
        assert transport.written_bytes == end_bytes


@pytest.mark.usefixtures("any_thread")
async def test_a_stop_waits_for_a_queued_reply_and_ends_the_thread(serve):
    async with serve() as (server, connect):
        client = await connect()
        echo([client], LARGE)
        assert server.shell.traffic.count_unsent()
        server.stop("the test asks for it")
        assert await client.read() == bulk(LARGE)
    assert "eraft-io" not in [it.name for it in threading.enumerate()]


@pytest.mark.usefixtures("any_thread")
@pytest.mark.parametrize("serve", ["client_tls"], indirect=True)
async def test_a_message_of_tls_does_not_overtake_a_queued_reply(serve):
    async with serve() as (_, connect):
        client = await connect()
        echo([client], b"a")
        with suppress(ssl.SSLWantReadError):
            client.transport.records.tls.unwrap()
        client.transport.on_tls_message()
        assert await client.read() == bulk(b"a")


@pytest.mark.parametrize(("setting", "shown"), [("on", 1), ("off", 0)])
async def test_info_tells_whether_there_is_a_thread(serve, setting, shown):
    async with serve(setting) as (_, connect):
        client = await connect()
        await client.ask(command("INFO", "server") + command("QUIT"))
        assert b"io_threads_active:%d\r\n" % shown in await client.read()
