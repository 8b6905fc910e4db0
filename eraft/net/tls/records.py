"""The TLS handshake of connections between nodes.

These connections use a plain asyncio transport. Their protocols encrypt and decrypt by themselves,
with a *record layer* (`tls_records.RecordLayer`). uvloop's own TLS transport would cost more for
each frame, and only the event loop could send on it, not the log writer's thread.

`Dialler` and `Acceptor` call `shake_hands`, which runs the handshake and then hands the transport
and the record layer to the real protocol.
"""

from __future__ import annotations

import asyncio
import errno
import ssl
from collections.abc import Awaitable, Callable
from typing import cast

from eraft._impl import tls_records

Factory = Callable[[tls_records.RecordLayer | None], asyncio.Protocol]
"""Returns the protocol of a connection. With TLS it gets the record layer."""
Connect = Callable[
    [Callable[[], asyncio.Protocol]], Awaitable[tuple[asyncio.Transport, asyncio.Protocol]]
]


async def shake_hands(connect: Connect, factory: Factory, records: tls_records.RecordLayer) -> None:
    """Connect, and pass the connection to its protocol after the handshake; OSError if it fails."""
    handshake = _Handshake(factory, records)
    transport, _ = await connect(lambda: handshake)
    try:
        if error := await handshake.outcome:
            raise error
    except BaseException:
        transport.close()
        raise


class _Handshake(asyncio.Protocol):
    """Makes the TLS handshake, and passes the connection on to its protocol.

    The dialling side does not send its last handshake message here. That message stays in the
    record layer, and leaves with the first frame.
    """

    _transport: asyncio.Transport

    def __init__(self, factory: Factory, records: tls_records.RecordLayer) -> None:
        self._factory = factory
        self._records = records
        self.outcome: asyncio.Future[Exception | None] = asyncio.get_running_loop().create_future()
        """The error of the TLS handshake, None after success."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        # This begins the handshake: the dialling side sends its first message.
        self.data_received(b"")

    def data_received(self, data: bytes) -> None:
        if self.outcome.done():
            return
        records = self._records
        transport = self._transport
        records.incoming.write(data)
        try:
            records.tls.do_handshake()
        except ssl.SSLError as error:
            transport.write(records.outgoing.read())  # the next message, or the alert that says why
            if not isinstance(error, ssl.SSLWantReadError):
                self.outcome.set_result(error)
        else:
            if records.tls.server_side:
                transport.write(records.outgoing.read())
            protocol = self._factory(records)
            transport.set_protocol(protocol)
            protocol.connection_made(transport)
            self.outcome.set_result(None)
            # Frames may have arrived with the end of the handshake. Let the protocol read them.
            if records.incoming.pending:
                protocol.data_received(b"")

    def connection_lost(self, error: Exception | None) -> None:
        if not self.outcome.done():
            self.outcome.set_result(
                error or ConnectionResetError(errno.ECONNRESET, "closed during the TLS handshake")
            )
