"""Connections to a node whose address may be a host name."""

from __future__ import annotations

import asyncio
import ssl
from functools import partial

from eraft._impl import tls_records
from eraft.net.ports.lookup import look_up
from eraft.net.tls.records import Factory, shake_hands
from eraft.types import split_address

DIAL_TIMEOUT_S = 2.0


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
    connect = partial(loop.create_connection, host=target, port=port)
    if records is None:
        await connect(lambda: factory(None))
    else:
        await shake_hands(connect, factory, records)
