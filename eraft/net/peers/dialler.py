"""Connections to a node whose address may be a host name."""

from __future__ import annotations

import asyncio
import errno
import ssl
from collections.abc import Callable
from typing import cast

from eraft._impl import tls_records
from eraft.net.ports.lookup import look_up
from eraft.types import split_address

DIAL_TIMEOUT_S = 2.0
Factory = Callable[[tls_records.RecordLayer | None], asyncio.BaseProtocol]
"""Returns the protocol of a connection. With TLS it gets the record layer, and encrypts itself."""


class Dialler:
    """Connects to one node. Its name is resolved each time, as the node may have moved.

    If the name service does not answer, it is dialled at its last known addresses.
    """

    def __init__(self, address: str) -> None:
        self._address = address
        self._lookup: asyncio.Future[list[str]] | None = None
        """The lookup under way: a slow name service is not asked again before it has answered."""
        self._targets: list[str] = []

    async def connect(self, factory: Factory, context: ssl.SSLContext | None) -> None:
        """Connect to the first address that takes the connection; OSError if none does."""
        host, port = split_address(self._address)
        await self._resolve(host)
        problem: OSError = TimeoutError("resolving the host name timed out")
        for target in self._targets:
            records = None if context is None else tls_records.RecordLayer(context, host)
            try:
                async with asyncio.timeout(DIAL_TIMEOUT_S):
                    await _connect(factory, target, port, records)
            except ssl.SSLError:
                raise
            except OSError as error:
                problem = error
            else:
                return
        raise problem

    def close(self) -> None:
        """Cancel the lookup."""
        if self._lookup is not None:
            self._lookup.cancel()
            self._lookup = None

    async def _resolve(self, host: str) -> None:
        if self._lookup is None:
            self._lookup = look_up(host)
        done, _ = await asyncio.wait((self._lookup,), timeout=DIAL_TIMEOUT_S)
        if not done:
            return
        lookup, self._lookup = self._lookup, None
        try:
            self._targets = lookup.result()
        except OSError:
            if not self._targets:
                raise


async def _connect(
    factory: Factory, target: str, port: int, records: tls_records.RecordLayer | None
) -> None:
    # The event loop makes the socket. One that uvloop is given is closed twice if its connection
    # ends at once, and by then the descriptor may be that of a file.
    loop = asyncio.get_running_loop()
    if records is None:
        await loop.create_connection(lambda: factory(None), target, port)
        return
    handshake = _Handshake(factory, records)
    transport, _ = await loop.create_connection(lambda: handshake, target, port)
    try:
        if error := await handshake.outcome:
            raise error
    except BaseException:
        transport.close()
        raise


class _Handshake(asyncio.Protocol):
    """Makes the TLS handshake, and passes the connection on to its protocol.

    The last message of the handshake leaves with the first frame.
    """

    _transport: asyncio.Transport

    def __init__(self, factory: Factory, records: tls_records.RecordLayer) -> None:
        self._factory = factory
        self._records = records
        self.outcome: asyncio.Future[Exception | None] = asyncio.get_running_loop().create_future()
        """The error of the TLS handshake, None after success."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self.data_received(b"")

    def data_received(self, data: bytes) -> None:
        if self.outcome.done():
            return
        records, transport = self._records, self._transport
        records.incoming.write(data)
        try:
            records.tls.do_handshake()
        except ssl.SSLError as error:
            transport.write(records.outgoing.read())  # the next message, or the alert that says why
            if not isinstance(error, ssl.SSLWantReadError):
                self.outcome.set_result(error)
        else:
            protocol = self._factory(records)
            transport.set_protocol(protocol)
            protocol.connection_made(transport)
            self.outcome.set_result(None)

    def connection_lost(self, error: Exception | None) -> None:
        if not self.outcome.done():
            self.outcome.set_result(
                error or ConnectionResetError(errno.ECONNRESET, "closed during the TLS handshake")
            )
