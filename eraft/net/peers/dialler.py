"""Connections to a node whose address may be a host name."""

from __future__ import annotations

import asyncio
import errno
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from eraft import limits
from eraft._impl import tls_records
from eraft.types import split_address

Factory = Callable[[tls_records.RecordLayer | None], asyncio.BaseProtocol]
"""Returns the protocol of a connection. With TLS it gets the record layer, and encrypts itself."""


class Dialler:
    """Connects to one node. Its name is resolved each time, as the node may have moved.

    If the name service does not answer, it is dialled at its last known addresses.
    """

    def __init__(self) -> None:
        self._lookup: asyncio.Future[Any] | None = None
        """The lookup under way: a slow name service is not asked again before it has answered."""
        self._address = ""
        """The address that `_targets` belongs to."""
        self._targets: list[str] = []

    async def connect(self, factory: Factory, address: str, context: ssl.SSLContext | None) -> None:
        """Connect to the first address that takes the connection; OSError if none does."""
        host, port = split_address(address)
        if address != self._address:
            self.close()
            self._address, self._targets = address, []
        await self._resolve(host, port)
        problem: OSError = TimeoutError("the host name has not been resolved in time")
        for target in self._targets:
            records = None if context is None else tls_records.RecordLayer(context, host)
            try:
                async with asyncio.timeout(limits.DIAL_TIMEOUT_S):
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

    async def _resolve(self, host: str, port: int) -> None:
        if self._lookup is None:
            found = asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
            self._lookup = asyncio.ensure_future(found)
            self._lookup.add_done_callback(lambda it: it.cancelled() or it.exception())
        done, _ = await asyncio.wait((self._lookup,), timeout=limits.DIAL_TIMEOUT_S)
        if not done:
            return
        lookup, self._lookup = self._lookup, None
        try:
            self._targets = list(dict.fromkeys(target[0] for *_, target in lookup.result()))
        except OSError:
            if not self._targets:
                raise


async def _connect(
    factory: Factory, target: str, port: int, records: tls_records.RecordLayer | None
) -> None:
    loop = asyncio.get_running_loop()
    sock = socket.socket(socket.AF_INET6 if ":" in target else socket.AF_INET)
    try:
        sock.setblocking(False)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        await loop.sock_connect(sock, (target, port))
        if records is not None:
            await _shake_hands(sock, records)
    except BaseException:
        sock.close()
        raise
    await loop.create_connection(lambda: factory(records), sock=sock)


async def _shake_hands(sock: socket.socket, records: tls_records.RecordLayer) -> None:
    """Make the TLS handshake, all but its last message: that leaves with the first frame."""
    loop = asyncio.get_running_loop()
    while True:
        try:
            return records.tls.do_handshake()
        except ssl.SSLWantReadError:
            await loop.sock_sendall(sock, records.outgoing.read())
        except ssl.SSLError:
            with suppress(OSError):
                sock.send(records.outgoing.read())  # the alert that says why
            raise
        data = await loop.sock_recv(sock, limits.TLS_READ_BYTES)
        if not data:
            raise ConnectionResetError(errno.ECONNRESET, "closed during the TLS handshake")
        records.incoming.write(data)
