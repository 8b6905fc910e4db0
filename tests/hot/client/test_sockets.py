"""The sockets of clients: what comes in, what goes out, and what is left to others."""

from __future__ import annotations

import random
import select
import socket
import ssl
import struct
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from eraft import limits
from tests.hot.parsing import BUCKETS, FAST_COMMANDS, command
from tests.hot.tls_pair import close_notify, decrypted, tls_pair

BUFFER_BYTES = 4096
OTHER_CALLBACKS = (
    *("on_protocol_error", "on_redirected", "on_queued", "buffer_input"),
    *("count_unanswered", "parse_input", "resume_later", "on_oversized"),
)


def ignore(*_: object) -> None:
    """Stand for a callback that these tests do not look at."""


class Client:
    """One end of a connection, and the node's side of it, which is also an `Endpoint`."""

    on_output: Any

    def __init__(self, twin: Any, sockets: Any, buffer: memoryview, batch: Any) -> None:
        twin.sockets.Endpoint.__init__(self, sockets)
        listener = socket.create_server(("127.0.0.1", 0))
        self.far = socket.create_connection(listener.getsockname())
        self.near = listener.accept()[0]
        listener.close()
        self.near.setblocking(False)
        self.told: list[Any] = []
        self._buffer = buffer
        client = self

        class Transport(twin.sockets.Socket):  # type: ignore[name-defined, misc]
            def on_end(self) -> None:
                client.told.append("end")
                sockets.watch(self, False, False)

            def on_broken(self, error: OSError) -> None:
                client.told.append(type(error))
                sockets.watch(self, False, False)

            def on_writable(self) -> None:
                client.told.append("writable")

            def on_tls_message(self) -> None:
                client.told.append("TLS")

            def keep(self, data: memoryview) -> None:
                client.told.append(len(data))

        def on_command(_: Any, args: list[bytes]) -> None:
            if args == [b"FAIL"]:
                raise MemoryError
            if args == [b"HOLD"]:
                client.client_input.awaits = "something"
            client.told.append(args)

        callbacks = twin.connection_input.Callbacks(
            on_command=on_command,
            wait_for_turn=lambda _: client.told.append("wait"),
            **dict.fromkeys(OTHER_CALLBACKS, ignore),
        )

        sizes = (1000, 4000, 100, 100)
        table = twin.resp.CommandTable(FAST_COMMANDS)
        batches = [None, batch]
        parser = twin.resp.Parser(table, bytearray(b"\1") * BUCKETS, batches, *sizes)
        self.counts = twin.pending_replies.Counts()
        self.turn = twin.base_classes.TurnBase(0, 5.0, 2.5, twin.base_classes.Budget(10_000))
        self.client_input = twin.connection_input.ConnectionInput(
            parser,
            twin.pending_replies.Queue(twin.resp, self.on_output, ignore, ignore, ignore),
            SimpleNamespace(by_number=batches, shards=[]),
            twin.base_classes.SessionBase(0.0),
            self.turn,
            twin.base_classes.MemoryBase(),
            self.counts,
            twin.connection_input.PendingRead,
            callbacks,
        )
        self.transport = Transport(self.near.fileno(), self)
        self.transport.client_input = self.client_input
        sockets.watch(self.transport, True, False)

    def buffer_updated(self, size_bytes: int) -> None:
        try:
            self.client_input.receive(self._buffer[:size_bytes])
        except MemoryError as error:
            self.on_input_error(error)

    def close_on_error(self, error: Exception) -> None:
        self.told.append(type(error))

    on_input_error = close_on_error

    def taken_in(self, size_bytes: int) -> None:
        """Called if the connection input has to wait."""

    def flush(self) -> None:
        """Called if the socket does not take all; the pure twin always calls it."""
        try:
            if data := self.client_input.replies.take():
                sent = self.transport.send(data)
                if sent < len(data):
                    self.transport.keep(memoryview(data)[sent:])
        except MemoryError as error:
            self.close_on_error(error)


class Server:
    """An epoll set with some clients."""

    def __init__(self, twin: Any, buffer_bytes: int = BUFFER_BYTES) -> None:
        self.buffer = memoryview(bytearray(buffer_bytes))
        self.sockets = twin.sockets.Sockets(self.buffer)
        self.batch = twin.write_batch.WriteBatch(b"\0\0\0\1\3", 1000)
        self.kind = type("Client", (Client, twin.sockets.Endpoint), {})
        self.clients = [self.kind(twin, self.sockets, self.buffer, self.batch) for _ in range(2)]

    def receive(self) -> None:
        assert select.select([self.sockets], [], [], 10)[0]
        self.sockets.receive()


@pytest.fixture
def server(twin: Any, request: pytest.FixtureRequest) -> Iterator[Server]:
    server = Server(twin, getattr(request, "param", BUFFER_BYTES))
    yield server
    server.sockets.close()
    for client in server.clients:
        client.far.close()
        client.near.close()


def test_fast_path_writes_wait_in_their_batch_and_all_else_is_handed_out(server: Server) -> None:
    client, _ = server.clients
    client.far.sendall(command(b"SET", b"k", b"v") * 2 + command(b"PING"))
    server.receive()
    assert [waiter.count for waiter in server.batch.waiters] == [2]
    assert server.batch.deadline_s == 7.5
    assert client.told == [[b"PING"]]
    assert client.counts.input_bytes == 2 * len(command(b"SET", b"k", b"v")) + len(command(b"PING"))
    assert client.turn.answer_budget.left_bytes < 10_000


def test_without_a_budget_the_client_waits(server: Server) -> None:
    client, _ = server.clients
    client.turn.answer_budget.left_bytes = 0
    client.far.sendall(command(b"SET", b"k", b"v"))
    server.receive()
    assert client.told == ["wait"]
    assert client.client_input.parser.buffered_bytes
    client.client_input.awaits = "something"
    client.far.sendall(command(b"SET", b"k", b"v"))
    server.receive()
    assert (client.told, server.batch.count) == (["wait"], 0)


@pytest.mark.parametrize("behind", [b"", command(b"PING")])
@pytest.mark.parametrize("scarce", [False, True])
def test_reading_may_pause_behind_a_held_command_only_with_input_or_scarce_memory(
    server: Server, behind: bytes, scarce: bool
) -> None:
    client, _ = server.clients
    client.client_input.memory.scarce = scarce
    client.taken_in = client.buffer_updated = client.told.append
    client.far.sendall(command(b"HOLD") + behind)
    server.receive()
    # The pure twin leaves all input to `buffer_updated`, so nothing is held.
    asked = any(type(it) is int for it in client.told)
    assert asked == (bool(behind) or scarce or not client.client_input.awaits)


@pytest.mark.slow
def test_replies_leave_and_what_does_not_fit_is_kept(server: Server) -> None:
    quick, slow = server.clients
    for client, size_bytes in ((quick, 10), (slow, 64 << 20)):
        client.client_input.replies.open(1, 2, 1.0).fill(bytes(size_bytes))
    server.sockets.flush()
    assert quick.far.recv(100) == bytes(10)
    assert slow.told and slow.told[0] < 64 << 20
    server.sockets.watch(slow.transport, False, True)
    while "writable" not in slow.told:
        slow.far.recv(1 << 20)
        server.sockets.receive()


def test_the_end_of_input_and_a_broken_connection(server: Server) -> None:
    polite, gone = server.clients
    polite.far.shutdown(socket.SHUT_WR)
    server.receive()
    assert polite.told == ["end"]
    gone.far.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    gone.far.close()
    server.receive()
    assert ConnectionResetError in gone.told
    with pytest.raises(ConnectionError):
        gone.transport.send(b"x")


def test_a_client_that_is_not_received_from_keeps_what_it_sends(server: Server) -> None:
    client, other = server.clients
    server.sockets.watch(client.transport, False, False)
    client.far.sendall(command(b"PING"))
    other.far.sendall(command(b"PING"))
    server.receive()
    assert (client.told, other.told) == ([], [[b"PING"]])
    server.sockets.watch(client.transport, True, False)
    server.receive()
    assert client.told == [[b"PING"]]


def test_an_error_concerns_one_connection(twin: Any, server: Server) -> None:
    """The client decides what it means: its writes may be in a batch already."""
    failing, other = server.clients
    failing.far.sendall(command(b"SET", b"k", b"v") + command(b"FAIL"))
    server.receive()
    assert failing.told == [MemoryError]

    class Queue(twin.pending_replies.Queue):  # type: ignore[name-defined, misc]
        def take(self) -> bytes:
            raise MemoryError

    failing.client_input.replies = Queue(twin.resp, failing.on_output, ignore, ignore, ignore)
    for client in server.clients:
        client.client_input.replies.open(1, 2, 1.0).fill(b"+OK")
    server.sockets.flush()
    assert failing.told[1:] == [MemoryError]
    assert twin.impl == "python" or other.far.recv(10) == b"+OK"


def encrypt_first(server: Server, twin: Any, path: Path) -> tuple[Client, Any]:
    """Let the first client speak TLS; return it and the record layer of its far end."""
    client = server.clients[0]
    far, client.transport.records = tls_pair(twin.tls_records, path)
    return client, far


@pytest.mark.parametrize("server", [limits.RECEIVE_BUFFER_BYTES], indirect=True)
def test_records_are_taken_as_they_become_complete_and_then_the_end(
    server: Server, twin: Any, tmp_path: Path
) -> None:
    client, far = encrypt_first(server, twin, tmp_path)
    data = b"".join(far.encrypt(command(b"SET", b"k", b"v")) for _ in range(3))
    for piece, count in ((data[:3], 0), (data[3:-1], 2), (data[-1:] + close_notify(far), 3)):
        client.far.sendall(piece)
        server.receive()
        assert sum(waiter.count for waiter in server.batch.waiters) == count
    client.far.sendall(b"more")
    server.receive()
    assert client.told == ["TLS", "end"]


@pytest.mark.parametrize("server", [limits.RECEIVE_BUFFER_BYTES], indirect=True)
def test_what_is_no_record_breaks_the_connection(server: Server, twin: Any, tmp_path: Path) -> None:
    client, _ = encrypt_first(server, twin, tmp_path)
    client.far.sendall(command(b"PING"))
    server.receive()
    assert client.told == [ssl.SSLError]


def test_records_that_leave_in_parts_are_encrypted_once(
    server: Server, twin: Any, tmp_path: Path
) -> None:
    client, far = encrypt_first(server, twin, tmp_path)
    client.near.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 40_000)
    client.near.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    transport, data = client.transport, random.Random(1).randbytes(1_000_000)
    rest, received = memoryview(data)[transport.send(data) :], b""
    assert transport.blocked
    while len(received) < len(data):
        received += decrypted(far, client.far.recv(50_000))
        rest = rest[transport.send(rest) :]
        assert transport.blocked == bool(rest)
    assert received == data


@pytest.mark.slow
@pytest.mark.parametrize("server", [limits.RECEIVE_BUFFER_BYTES], indirect=True)
def test_clients_share_what_is_decrypted_in_a_round(
    server: Server, twin: Any, tmp_path: Path
) -> None:
    server.clients += [
        server.kind(twin, server.sockets, server.buffer, server.batch) for _ in range(30)
    ]
    for client in server.clients:
        far, client.transport.records = tls_pair(twin.tls_records, tmp_path)
        client.far.sendall(b"".join(far.encrypt(bytes(1000)) for _ in range(40)))
        client.near.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, 40_000)
        assert select.select([client.near], [], [], 10)[0]
    server.receive()
    taken = [client.counts.input_bytes for client in server.clients]
    assert min(taken) > 0
    assert sum(taken) <= limits.TLS_ROUND_BYTES
