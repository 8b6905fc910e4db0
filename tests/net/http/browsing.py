"""A client of a node's HTTP port."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from eraft.net.server import Server
from tests.cluster.nodes import Node
from tests.net.serving import Stream, open_cluster, serving

GET = b"GET %b HTTP/1.1\r\nHost: x\r\n\r\n"


class Browser:
    """Makes the test's connections, and ends them."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self._streams: list[Stream] = []

    async def connect(self) -> Stream:
        return await self._to(self.server.listeners.advertised["http"])

    async def client(self) -> Stream:
        return await self._to(self.server.node.address.client)

    async def _to(self, address: str) -> Stream:
        self._streams.append(await Stream.to(address))
        return self._streams[-1]

    async def get(self, target: bytes) -> tuple[int, bytes]:
        stream = await self.connect()
        stream.writer.write(GET % target)
        return await answer(stream)

    def end(self) -> None:
        for stream in self._streams:
            stream.writer.transport.abort()


async def answer(stream: Stream) -> tuple[int, bytes]:
    """Return the status and the body of the next answer."""
    head = await stream.reader.readuntil(b"\r\n\r\n")
    size_bytes = int(head.lower().partition(b"content-length:")[2].split()[0])
    return int(head.split()[1]), await stream.reader.readexactly(size_bytes)


@asynccontextmanager
async def browsing(node: Node, opened: bool = True) -> AsyncIterator[Browser]:
    """A browser, and the node that it asks; `opened` if that serves all buckets."""
    async with serving(node.options(http="127.0.0.1:0")) as server:
        if opened:
            await open_cluster(server)
        browser = Browser(server)
        try:
            yield browser
        finally:
            browser.end()
