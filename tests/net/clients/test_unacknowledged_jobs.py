"""A job counts as sent once the worker's machine has it. A full receive buffer withholds that."""

import asyncio
import socket
import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import pytest

from eraft import limits
from eraft.net.server import Server
from eraft.types import split_address
from tests.cluster.nodes import command
from tests.net.serving import Stream, serving_tls, trusting, until

pytestmark = pytest.mark.slow

JOB = "x" * 20 * limits.KIB
POP = command("BLPOP", "k", 0)


@pytest.fixture(autouse=True)
def short_grace(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "TICKET_GRACE_S", 0.05)


@pytest.fixture(params=[False, True], ids=["plain", "tls"])
def tls(request: pytest.FixtureRequest) -> bool:
    return bool(request.param)


def connect(server: Server, tls: bool) -> socket.socket:
    """Return a blocking socket that has room for only a part of the job."""
    sock = socket.socket()
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2 * limits.KIB)
    sock.connect(split_address(server.options.client_tls if tls else server.options.client))
    return trusting(server).wrap_socket(sock, server_hostname="127.0.0.1") if tls else sock


def read(sock: socket.socket, end: bytes = b"never") -> bytes:
    """Read up to this end, or that of the connection."""
    data = b""
    with suppress(OSError):
        while not data.endswith(end) and (piece := sock.recv(limits.KIB)):
            data += piece
    return data


@asynccontextmanager
async def popping(
    path: Path, tls: bool, commands: bytes = POP, job: str = JOB
) -> AsyncIterator[tuple[Server, socket.socket]]:
    """A node, and a worker that has popped a job, but has not read it."""
    async with serving_tls(path) as server:
        producer = await Stream.to(server.options.client)
        assert await producer.ask("RPUSH", "k", job) == b":1\r\n"
        producer.writer.close()
        with await asyncio.to_thread(connect, server, tls) as worker:
            worker.sendall(commands)
            await until(lambda: server.node.service.tickets.graces)
            yield server, worker


async def count_returned(server: Server) -> int:
    """Return how many jobs have returned once no ticket is left."""
    count = server.node.service.context.count_tickets
    await until(lambda: not count().undelivered)
    return count().returned


@pytest.mark.parametrize("job", [JOB, 300 * JOB], ids=["in the kernel", "beyond the kernel"])
async def test_a_job_that_is_never_acknowledged_returns_and_its_connection_is_reset(
    tmp_path: Path, tls: bool, job: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "TICKET_UNACKNOWLEDGED_S", 0.2)
    async with popping(tmp_path, tls, job=job) as (server, worker):
        assert await count_returned(server) == 1
        assert len(await asyncio.to_thread(read, worker)) < len(JOB)


@pytest.mark.parametrize("behind", [b"", command("QUIT")], ids=["open", "closing"])
async def test_a_job_returns_if_its_worker_closes_without_it(
    tmp_path: Path, tls: bool, behind: bytes
) -> None:
    async with popping(tmp_path, tls, POP + behind) as (server, worker):
        worker.close()
        assert await count_returned(server) == 1


async def test_a_job_is_confirmed_if_it_is_read_only_after_the_node_has_ended_the_connection(
    tmp_path: Path, tls: bool
) -> None:
    async with popping(tmp_path, tls, POP + command("QUIT")) as (server, worker):
        await until(lambda: all(it.transport.is_closing() for it in server.shell.traffic.clients))
        assert (await asyncio.to_thread(read, worker)).endswith(b"x\r\n+OK\r\n")
        assert await count_returned(server) == 0


async def test_a_job_is_confirmed_if_its_connection_ends_before_the_kernel_has_it(
    tmp_path: Path,
) -> None:
    async with serving_tls(tmp_path) as server:
        with socket.create_server(("127.0.0.1", 0)) as listener, socket.socket() as worker:
            worker.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2 * limits.KIB)
            worker.connect(listener.getsockname())
            accepted, _ = listener.accept()
            accepted.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4 * limits.KIB)
            accepted.setblocking(False)
            server.ports.accepts["client"](accepted)
            traffic = server.shell.traffic
            await asyncio.to_thread(
                worker.sendall, command("RPUSH", "k", JOB) + POP + command("QUIT")
            )
            await until(lambda: server.node.service.tickets.graces)
            await until(lambda: all(it.transport.is_closing() for it in traffic.clients))
            assert traffic.count_unsent()
            assert (await asyncio.to_thread(read, worker)).endswith(b"x\r\n+OK\r\n")
            assert await count_returned(server) == 0


async def test_a_worker_may_connect_for_each_job_and_close_with_a_reset(tmp_path, tls) -> None:
    def pop_once(server: Server) -> bytes:
        with connect(server, tls) as worker:
            worker.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            for job in "abc":  # after such an exchange, Linux delays its acknowledgements
                worker.sendall(command("RPUSH", "k", job))
                read(worker, b"\r\n")
            worker.sendall(POP)
            return read(worker, b"a\r\n")

    async with serving_tls(tmp_path) as server:
        assert (await asyncio.to_thread(pop_once, server)).endswith(b"a\r\n")
        assert await count_returned(server) == 0


async def test_later_replies_that_are_not_acknowledged_return_no_job(
    tmp_path: Path, tls: bool
) -> None:
    async with popping(tmp_path, tls) as (server, worker):
        await asyncio.to_thread(read, worker, b"x\r\n")
        worker.sendall(command("ECHO", JOB))
        assert await count_returned(server) == 0


async def test_a_job_on_a_unix_socket_needs_no_acknowledgement(tmp_path: Path) -> None:
    async with serving_tls(tmp_path) as server:
        worker, accepted = socket.socketpair()
        accepted.setblocking(False)
        server.ports.accepts["client"](accepted)
        with worker:
            worker.sendall(command("RPUSH", "k", "a") + POP)
            await until(lambda: server.node.service.tickets.graces)
            assert await count_returned(server) == 0


@pytest.mark.parametrize("size_mib", [0.1, 12], ids=["in the kernel", "in the node"])
async def test_a_job_is_set_aside_if_each_worker_dies_while_it_reads_it(
    tmp_path: Path, tls: bool, size_mib: float
) -> None:
    async with serving_tls(tmp_path) as server:
        producer = await Stream.to(server.options.client)
        assert await producer.ask("CONFIG", "SET", "max-returns", 2) == b"+OK\r\n"
        await until(lambda: server.node.replicas[1].rows.max_returns == 2)
        await producer.ask("RPUSH", "k", "x" * int(size_mib * limits.MIB))
        for returned in 1, 2, 3:
            assert await producer.ask("LLEN", "k") == b":1\r\n"
            with await asyncio.to_thread(connect, server, tls) as worker:
                worker.sendall(POP)
                await asyncio.to_thread(read, worker, b"xx")
            assert await count_returned(server) == returned
        assert await producer.ask("LLEN", "k") == b":0\r\n"
        assert await producer.ask("LLEN", "eraft:dead:{k}:k") == b":1\r\n"
        producer.writer.close()
