"""A node in the process of the test, and connections to it."""

from __future__ import annotations

import asyncio
import socket
import ssl
import struct
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from eraft.net.server import Server
from eraft.node.options import NodeOptions
from eraft.storage.directory import open_directory
from eraft.tools.certificates import ca
from eraft.tools.cluster_client import admin
from tests.cluster.nodes import Node, command


@asynccontextmanager
async def serving(options: NodeOptions) -> AsyncIterator[Server]:
    """A node in this process."""
    with open_directory(options.data_dir) as directory:
        server = Server(options, directory)
        await server.start()
        running = asyncio.create_task(server.run())
        try:
            yield server
        finally:
            for _ in range(2):  # the second time it does not hand over first
                server.stop("the test ends")
            assert await running == 0


async def open_cluster(server: Server, mode: str = "cluster") -> None:
    """Let a group that is only on node 1 own all buckets."""
    await until(lambda: server.node.leader_of(0) and server.node.table.nodes[1].store_id)
    for words in (("JOIN", 1, 1), ("MODE", mode), ("OPEN",)):
        await asyncio.to_thread(admin.ask, server.options.admin, "META", *words)
    await until(lambda: any(server.node.service.batches.admit))


def certificate_of(directory: Path, machine: str = "m1") -> dict[str, str]:
    """Return the settings for the certificate that a machine has in a directory."""
    files = {"tls_cert": f"{machine}.crt", "tls_key": f"{machine}.key", "tls_ca": "ca.crt"}
    return {name: str(directory / file) for name, file in files.items()}


@asynccontextmanager
async def serving_tls(path: Path, mode: str = "cluster", **settings: Any) -> AsyncIterator[Server]:
    """A node that serves all buckets, also by TLS. In the end it has forgotten all clients."""
    ca.make(path, "test").issue("m1", ["127.0.0.1"], 30)
    node = Node(path / "n1").format()
    options = node.options(
        machine="m1", client_tls=node.client_tls, **certificate_of(path), **settings
    )
    async with serving(options) as server:
        await open_cluster(server, mode)
        yield server
        await until(lambda: not server.shell.traffic.clients)


def trusting(server: Server) -> ssl.SSLContext:
    """Return the context of clients that trust the CA of the node."""
    return ssl.create_default_context(cafile=server.options.tls_ca)


class Stream:
    """A connection of the test."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer

    @classmethod
    async def to(cls, address: str, context: ssl.SSLContext | None = None) -> Stream:
        """Connect to a port, with TLS if there is a context."""
        host, _, port = address.rpartition(":")
        return cls(*await asyncio.open_connection(host, int(port), ssl=context))

    @classmethod
    async def with_tls(cls, server: Server) -> Stream:
        """Connect as a client that speaks TLS."""
        return await cls.to(server.options.client_tls, trusting(server))

    async def ask(self, *words: Any) -> bytes:
        self.writer.write(command(*words))
        return await self.reader.readline()

    async def rest(self) -> bytes:
        try:
            return await self.reader.read()
        except ConnectionError:
            return b""

    def reset(self) -> None:
        sock = self.writer.get_extra_info("socket")
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.writer.transport.abort()


async def until(condition: Callable[[], object]) -> None:
    while not condition():
        await asyncio.sleep(0.005)
