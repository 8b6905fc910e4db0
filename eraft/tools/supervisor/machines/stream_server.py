"""A small server of the supervisor: one request and one answer on each connection."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable
from contextlib import suppress

from eraft import limits
from eraft.net.ports import binding
from eraft.net.ports.acceptor import Acceptor, Context
from eraft.net.ports.listeners import accept_some
from eraft.net.ports.refusal_log import RefusalLog
from eraft.net.ports.wrong_protocol import needs_tls

Respond = Callable[[asyncio.StreamReader, asyncio.BaseTransport], Awaitable[bytes]]
"""Reads a request and returns its answer; OSError or ValueError ends the connection."""


class StreamServer:
    """Limits the number of connections, their time, and the length of their lines."""

    def __init__(
        self, name: str, listeners: list[socket.socket], respond: Respond, context: Context | None
    ) -> None:
        """Serve at bound sockets, with a `context` only TLS; OSError if one cannot listen."""
        self._listeners = listeners
        self._respond = respond
        self._writers: dict[asyncio.StreamWriter, None] = {}
        """The open connections, the oldest first."""
        self._acceptor = Acceptor(
            name, self._make, RefusalLog(), context, needs_tls if context else None
        )
        try:
            for listener in listeners:
                binding.listen(listener, limits.MACHINE_CONNECTIONS)
        except OSError:
            binding.close(listeners)
            raise
        for listener in listeners:
            listener.setblocking(False)
            asyncio.get_running_loop().add_reader(listener.fileno(), self._accept, listener)

    def close(self) -> None:
        """Close the listeners and all connections."""
        for listener in self._listeners:
            asyncio.get_running_loop().remove_reader(listener.fileno())
        binding.close(self._listeners)
        self._acceptor.close()
        for writer in self._writers:
            writer.transport.abort()

    def _accept(self, listener: socket.socket) -> None:
        with suppress(OSError):  # too many open files: others end soon
            accept_some(listener, self._acceptor.accept)

    def _make(self) -> asyncio.BaseProtocol:
        reader = asyncio.StreamReader(limits.MACHINE_REPORT_BYTES)
        return asyncio.StreamReaderProtocol(reader, self._serve)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._writers[writer] = None
        # At the limit, the oldest connection gives way to the new one.
        if len(self._writers) > limits.MACHINE_CONNECTIONS:
            next(iter(self._writers)).transport.abort()
        try:
            async with asyncio.timeout(limits.MACHINE_ASK_S):
                writer.write(await self._respond(reader, writer.transport))
                await writer.drain()
        except (OSError, ValueError):  # too slow, gone, or too long
            pass
        finally:
            del self._writers[writer]
            writer.close()
