"""What comes from other nodes is taken little by little."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import socket
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from eraft import limits
from eraft._impl import frames
from eraft.net.peers.peer_receiver import PEER_REQUESTS
from eraft.node.options import NodeOptions
from eraft.node.peers import handshake
from eraft.storage.directory import Identity
from tests.cli.local import WAIT_S
from tests.cluster.nodes import Node
from tests.net.serving import Stream, serving, until

pytestmark = pytest.mark.slow


COUNT = 1000
HELLO_FRAME = handshake.encode(Identity("test", 2, "a", {}), 1, handshake.MAIN, 1)
NEW_NODE = handshake.encode(Identity("test", 3, "b", {}), 1, handshake.MAIN, 1)
ANNOUNCEMENT = frames.encode_frame(frames.LEADS, b"{}")


@pytest.fixture
def other() -> Iterator[socket.socket]:
    """The port of node 2, which the test plays."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(WAIT_S)
        yield listener


@pytest.fixture
def options(tmp_path: Path, other: socket.socket) -> NodeOptions:
    """The settings of node 1, which founds the cluster with node 2."""
    host, port = other.getsockname()
    node = Node(tmp_path / "n1")
    node.format(metaserver={1: node.peer, 2: f"{host}:{port}"})
    return node.options()


@pytest.mark.ci
async def test_a_node_that_asks_for_much_gets_a_little_at_a_time(
    options: NodeOptions, monkeypatch: pytest.MonkeyPatch
) -> None:
    taken: list[tuple[int, bytes]] = []
    rounds = 0

    def next_round() -> None:
        nonlocal rounds
        rounds += 1
        asyncio.get_running_loop().call_soon(next_round)

    async with serving(options) as server:
        monkeypatch.setattr(
            server.ports.receivers.inbound,
            "take",
            lambda node_id, kind, body: taken.append((rounds, body)),
        )
        next_round()
        stream = await Stream.to(options.peer)
        bodies = [b"%01000d" % number for number in range(COUNT)]  # more than arrives at once
        requests = [frames.encode_frame(frames.TABLE_REQUEST, body) for body in bodies]
        stream.writer.write(HELLO_FRAME + b"".join(requests))
        await until(lambda: len(taken) == COUNT)
        stream.reset()
    assert [body for _, body in taken] == bodies
    # The last of what has come and the first of what comes next can be in one round.
    assert max(Counter(number for number, _ in taken).values()) < 2 * PEER_REQUESTS


async def test_the_announcements_of_a_new_node_may_pile_up(options: NodeOptions, caplog) -> None:
    """While a cluster starts, a busy node reads them before its config table has their sender."""
    async with serving(options) as server:
        stream = await Stream.to(options.peer)
        stream.writer.write(NEW_NODE + 100 * ANNOUNCEMENT)
        await until(lambda: server.node.counters["messages_refused"] == 100)
        stream.reset()
    assert "node 3" not in caplog.text


async def test_a_flood_of_an_unknown_node_ends_its_connection(options: NodeOptions, caplog) -> None:
    async with serving(options) as server:
        stream = await Stream.to(options.peer)
        stream.writer.write(NEW_NODE + COUNT * ANNOUNCEMENT)
        await stream.rest()
        stream.reset()
        assert server.node.counters["messages_refused"] == PEER_REQUESTS
    assert "node 3 at 127.0.0.1: sent too many messages before it was registered" in caplog.text


async def test_a_silent_peer_is_dialled_again(
    options: NodeOptions, other: socket.socket, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The node that had the address may be at another one by now."""
    monkeypatch.setattr("eraft.net.peers.peer_link.DIAL_HANDSHAKE_S", 0.05)
    async with serving(options):
        accepted = [(await asyncio.to_thread(other.accept))[0] for _ in range(5)]  # by two links
        for connection in accepted:
            connection.close()


async def test_a_dialled_peer_can_send_no_more_than_a_handshake(
    options: NodeOptions, other: socket.socket, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("eraft.net.peers.peer_link.DIAL_HANDSHAKE_S", 3600.0)
    async with serving(options):
        accepted, _ = await asyncio.to_thread(other.accept)
        accepted.settimeout(WAIT_S)
        accepted.sendall(frames.encode_frame(frames.HELLO, bytes(limits.MIB))[:1000])
        await asyncio.to_thread(until_closed, accepted)
        accepted.close()


def until_closed(connection: socket.socket) -> None:
    with contextlib.suppress(ConnectionResetError):
        while connection.recv(65536):
            pass


async def test_a_long_frame_waits_until_its_connection_has_the_place_of_its_node(
    options: NodeOptions, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Others can repeat a handshake: only one connection may hold much in the name of a node."""
    monkeypatch.setattr("eraft.net.peers.peer_receiver.PEER_LASTS_S", 0.5)
    taken: list[tuple[int, int]] = []
    async with serving(options) as server:

        def take(node_id: int, kind: int, body: bytes) -> None:
            taken.append((len(body), len([*server.ports.receivers.unknown])))

        monkeypatch.setattr(server.ports.receivers.inbound, "take", take)
        streams = [await Stream.to(options.peer) for _ in range(2)]
        for stream in streams:
            stream.writer.write(HELLO_FRAME)
            await stream.reader.read(1)
        frame = frames.encode_frame(frames.RAFT, bytes(20 * limits.MIB))
        streams[1].writer.write(frame)
        await until(lambda: taken)
        for stream in streams:
            stream.writer.close()
    assert taken == [(20 * limits.MIB, 0)]


async def test_a_connection_that_times_out_logs_no_traceback(node: Node, caplog) -> None:
    async with serving(node.options()):
        for error in (OSError(errno.ETIMEDOUT, "timed out"), ValueError("a bug")):
            context = {"message": "Fatal error on transport", "exception": error}
            asyncio.get_running_loop().call_exception_handler(context)
    assert [type(it.exc_info[1]) for it in caplog.records if it.exc_info] == [ValueError]


@pytest.mark.parametrize("frozen", ["this node", "the other node"])
async def test_a_freeze_ends_the_connections_in_which_old_batches_may_wait(options, frozen) -> None:
    async with serving(options) as server:
        stream, receivers = await Stream.to(options.peer), server.ports.receivers
        stream.writer.write(HELLO_FRAME)
        await until(lambda: receivers.known)
        (receiver,) = receivers.known.values()
        heard_s = receiver.heard_s = receiver.heard_s - 1
        stream.writer.write(ANNOUNCEMENT[:1])  # on a slow link, a frame may take any time
        await until(lambda: receiver.heard_s > heard_s)
        receivers.abort_silent()
        assert not receiver._transport.is_closing()
        if frozen == "this node":
            server.node.turn.now_s -= limits.FREEZE_S
            server.shell.set_time()
            assert receiver._transport.is_closing()
        else:
            receiver.heard_s -= limits.FREEZE_S
        await stream.rest()
        stream.writer.close()
