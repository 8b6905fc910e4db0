"""Dialling of another node, whose address may be a host name.

`PeerLink` keeps one `Dialler` for each address at which its node may be. The dialler resolves the
name, tries each IP address, and makes the TLS handshake if there is a context.
"""

from __future__ import annotations

import asyncio
import ssl
from functools import partial

from eraft._impl import tls_records
from eraft.net.ports.lookup import look_up
from eraft.net.tls.records import Factory, shake_hands
from eraft.types import split_address

DIAL_TIMEOUT_S = 2.0
"""The longest wait for the lookup of a name, and for the connection to each of its addresses."""


class Dialler:
    """Connects to one node. Its name is resolved each time, as the node may have moved.

    If the name service does not answer, the node is dialled at its last known addresses.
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
                # The node was reached, so its other addresses are not tried.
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
        """Update `_targets`. They stay as they are if the lookup fails or is too slow."""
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
    # Let the event loop make the socket. If uvloop is given a socket whose connection ends at once,
    # that socket is closed twice. By the second time, its descriptor may belong to a file.
    loop = asyncio.get_running_loop()
    connect = partial(loop.create_connection, host=target, port=port)
    if records is None:
        await connect(lambda: factory(None))
    else:
        await shake_hands(connect, factory, records)
