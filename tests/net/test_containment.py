"""An error at any line of a connection's callbacks ends that connection, and the node goes on."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from types import FrameType
from typing import Any

import pytest
import uvloop

from eraft import limits
from eraft.net.clients import admin_connection, connections
from eraft.net.peers import peer_link, peer_receiver
from eraft.net.server import Server
from eraft.node.options import NodeOptions
from eraft.node.peers import handshake
from tests.cli.local import SEGMENT_SIZE_BYTES, WAIT_S
from tests.cluster.nodes import Node, command
from tests.injection import Place, injected, recorded
from tests.net.serving import Stream, open_cluster, serving, until

pytestmark = pytest.mark.system


OF_CLIENTS = (connections, admin_connection)
OF_PEERS = (peer_link, peer_receiver)
SHARED = ("Traffic.", "PeerLinks.", "PeerReceivers.")
"""Classes in these modules that are no connections: an error there is one of the node."""
UNBREAKABLE = {
    *("RespConnection.__init__", "ClientConnection.__init__"),
    *("PeerReceiver.__init__", "PeerLink.__init__"),
    *("RespConnection.abort", "PeerReceiver.abort", "PeerLink.abort", "PeerLink._drop"),
    *("PeerLink.connection_lost", "PeerLink._keep_connected"),
    "RespConnection.counted",
}
"""What only notes or tells something (some of it at times that differ between two runs), ends a
connection, or goes on whatever happens in the others."""


class Bystander:
    """A client of the node whose replies have to be right, whatever happens to others."""

    def __init__(self, stream: Stream) -> None:
        self._stream = stream
        self._count = 0

    async def check(self) -> None:
        for _ in range(3):
            self._count += 1
            assert await self._stream.ask("INCR", "count") == b":%d\r\n" % self._count
            assert await self._stream.ask("PING", self._count) == b"$%d\r\n" % len(str(self._count))
            assert await self._stream.reader.readline() == b"%d\r\n" % self._count


async def as_client(server: Server) -> None:
    """A client that ends its connection, and one whose connection breaks."""
    polite, gone = [await Stream.to(server.node.address.client) for _ in range(2)]
    polite.writer.write(command("SET", "k", "v") + command("GET", "k") + command("QUIT"))
    await polite.rest()
    gone.writer.write(command("SET", "k", "v"))
    gone.reset()


async def as_deaf_client(server: Server) -> None:
    """A client that does not read for a while."""
    deaf = await Stream.to(server.node.address.client)
    deaf.writer.write(command("GET", "large") * 2)
    await asyncio.sleep(0.05)
    deaf.writer.write_eof()
    await deaf.rest()


async def as_operator(server: Server) -> None:
    polite, gone = [await Stream.to(server.node.address.admin) for _ in range(2)]
    polite.writer.write(command("STATUS") + command("META", "QUERY") + b"*x\r\n")
    await polite.rest()
    gone.writer.write(command("STATUS", "KEYS"))
    gone.reset()


async def as_peer(server: Server) -> None:
    """The other node's connections break and are made anew, and strangers come."""
    link = server.shell.links.links[2, handshake.MAIN]
    received = server.ports.receivers.known
    # The error before may have ended either of them.
    await until(lambda: link._transport and link._forget and (2, handshake.MAIN) in received)
    receiver = received[2, handshake.MAIN]
    # Whether the node has a frame for the other one before its handshake depends on the timing.
    forget, link._forget = link._forget, None
    link.send([])
    link._forget = forget
    before = link._transport
    link.send([])  # whether a frame of the node comes this way depends on the time too
    link.abort()
    stranger = await Stream.to(server.node.address.peer)
    stranger.writer.write(b"nonsense" * 10)
    await stranger.rest()
    receiver.abort()
    heard_s = server.node.peers[2].heard_s
    await until(lambda: link._transport not in (None, before) and link._forget is not None)
    await until(lambda: received.get((2, handshake.MAIN)) not in (None, receiver))
    await until(lambda: server.node.peers[2].heard_s > heard_s)  # a frame, not only a handshake


def test_an_error_at_any_line_ends_one_connection(tmp_path: Path) -> None:
    """In a process of its own, which is a node and nothing else."""
    command = [sys.executable, "-m", "tests.net.test_containment", str(tmp_path)]
    result = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)
    assert result.returncode == 0, result.stderr[-5000:]


def main(tmp_path: Path) -> None:
    limits.LEADS_INTERVAL_S = 0.05
    limits.REFUSALS_AGAIN_S = 0.0  # each is logged, so that every line is reached again
    limits.HALF_CLOSED_S = 1e6  # a slow machine would reach that once, and not again
    own, other = Node(tmp_path / "n1"), Node(tmp_path / "n2")
    founders = {1: own.peer, 2: other.peer}
    other.format(2, founders)
    own.format(1, founders)
    options = own.options(segment_size_bytes=SEGMENT_SIZE_BYTES)
    other.spawn()
    try:
        uvloop.run(inject_everywhere(options))
    finally:
        other.end()


async def inject_everywhere(options: NodeOptions) -> None:
    async with serving(options) as server:
        async with asyncio.timeout(WAIT_S):
            await until(lambda: len(server.ports.receivers.known) == 2)
            await open_cluster(server)
        stream = await Stream.to(options.client)
        bystander = Bystander(stream)
        assert await stream.ask("SET", "large", bytes(limits.VALUE_SIZE_BYTES)) == b"+OK\r\n"
        await bystander.check()
        spared = set(server.shell.traffic.clients)

        seen: set[Place] = set()
        for part in (as_client, as_deaf_client, as_operator, as_peer):
            files = {it.__file__ for it in (OF_PEERS if part is as_peer else OF_CLIENTS)}

            def chosen(frame: FrameType, files: set[str | None] = files) -> bool:
                code = frame.f_code
                is_callback = (
                    code.co_filename in files
                    and code.co_qualname not in UNBREAKABLE
                    and not code.co_qualname.startswith(SHARED)
                )
                return is_callback and frame.f_locals.get("self") not in spared

            with recorded(chosen) as places:
                await part(server)
            for place in [it for it in places if it not in seen]:
                await inject(server, part, bystander, place, chosen)
            seen |= places.keys()
        assert len(seen) > 100


async def inject(
    server: Server,
    part: Callable[[Server], Any],
    bystander: Bystander,
    place: Place,
    chosen: Callable[[FrameType], bool],
) -> None:
    try:
        async with asyncio.timeout(WAIT_S):
            with injected(place, chosen) as happened:
                await asyncio.gather(part(server), bystander.check())
            await bystander.check()
        assert not server.shell.ended.done()
        assert happened
    except BaseException as error:
        error.add_note(str(place))
        raise


if __name__ == "__main__":
    main(Path(sys.argv[1]))
