"""What the log writer sends on a dialled connection never gets into the middle of a frame."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from eraft import limits
from eraft._impl import tls_records
from eraft.net.peers.peer_link import PeerLink
from eraft.node.peers import handshake
from eraft.storage.directory import Identity
from tests.hot.tls_pair import decrypted, tls_pair

LARGE = bytes(range(1, 251)) * 40_000
"""More than the kernel takes at once."""


@asynccontextmanager
async def linked(records: Any = None) -> AsyncIterator[tuple[Any, socket.socket]]:
    """A link whose peer has shaken hands, and the peer's end of the connection."""
    table = SimpleNamespace(nodes={}, protocol=1)
    node = SimpleNamespace(identity=Identity("test", 1, "a", {}), table=table)
    shell = SimpleNamespace(node=node, wires={})
    link: Any = PeerLink(shell, None, 2, handshake.MAIN)  # type: ignore[arg-type]
    with socket.create_server(("127.0.0.1", 0)) as listener:
        near = socket.create_connection(listener.getsockname())
        far, _ = listener.accept()
    near.setblocking(False)
    await asyncio.get_running_loop().create_connection(lambda: link._protocol(records), sock=near)
    if records is None:
        await asyncio.to_thread(far.recv, 1000)  # the handshake
    link._forget = lambda: None
    try:
        yield link, far
    finally:
        link.close()
        await link._lost.wait()
        far.close()


async def received(far: socket.socket, size_bytes: int) -> bytes:
    far.setblocking(False)
    data = b""
    while len(data) < size_bytes:
        data += await asyncio.get_running_loop().sock_recv(far, limits.MIB)
    return data


async def test_no_answer_leaves_before_the_rest_of_a_frame() -> None:
    async with linked() as (link, far):
        link.send([LARGE])
        assert link.unsent_bytes
        assert not link._wire.lend()
        begin = far.recv(limits.MIB)  # now there is room for an answer
        assert not link._wire.answer(b"answer")
        link.send([b"last"])
        rest = await received(far, len(LARGE) + 4 - len(begin))
        assert begin + rest == LARGE + b"last"


async def test_frames_that_the_transport_sends_keep_answers_back() -> None:
    async with linked() as (link, far):
        wire = link._wire
        assert wire.lend()
        link.send([LARGE, b"last"])  # while the log writer has the wire
        begin = far.recv(limits.MIB)
        assert not wire.answer(b"answer")
        rest = await received(far, len(LARGE) + 4 - len(begin))
        assert begin + rest == LARGE + b"last"
        assert wire.lend()
        assert wire.answer(b"answer")
        assert await received(far, 6) == b"answer"


async def test_records_leave_at_once_and_in_the_order_of_their_encryption(tmp_path: Path) -> None:
    client, server = tls_pair(tls_records, tmp_path)
    async with linked(client) as (link, far):
        assert decrypted(server, await asyncio.to_thread(far.recv, 1000))  # the handshake
        link.send([b"one", b"two"])
        assert not link.unsent_bytes
        assert decrypted(server, far.recv(1000)) == b"onetwo"
        link.send([LARGE])
        assert link.unsent_bytes
        plaintext = decrypted(server, far.recv(limits.MIB))  # now there is room for a frame
        assert not link._wire.answer(b"answer")
        link.send([b"last"])
        while len(plaintext) < len(LARGE) + 4:
            plaintext += decrypted(server, await received(far, 1))
        assert plaintext == LARGE + b"last"
