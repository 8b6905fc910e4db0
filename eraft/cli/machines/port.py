"""The supervisor's RPC port, for other machines and operators: one JSON line each way."""

from __future__ import annotations

import asyncio
import errno
import socket
import ssl
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from functools import partial
from typing import Any

import orjson

from eraft import limits, schema
from eraft.cli import address
from eraft.cli.arguments import CommandFailed
from eraft.errors import ProtocolError
from eraft.net.ports import binding
from eraft.net.ports.acceptor import Acceptor, Context
from eraft.net.ports.advertised import reason
from eraft.net.ports.listeners import accept_some
from eraft.net.ports.lookup import look_up
from eraft.net.ports.refusal_log import RefusalLog
from eraft.net.ports.wrong_protocol import needs_tls
from eraft.net.tls.remote_certificate import is_member

Handle = Callable[[dict[str, Any]], object]
"""Returns the answer to a request, of which `orjson` makes JSON; ProtocolError if there is none."""


class MachinePort:
    """A server that answers one request per connection."""

    def __init__(
        self,
        where: str,
        handle: Handle,
        context: Context | None,
        cluster: str,
        others: Iterable[str] = (),
    ) -> None:
        """Bind the port; CommandFailed if that is impossible.

        With a `context`, only certificates of this cluster are answered: the CA may also have
        signed those of other clusters. `others` are the addresses of all machines.
        """
        host, port = address.parse(where, "machine")
        self._handle = handle
        self._cluster = cluster if context else ""
        self._writers: dict[asyncio.StreamWriter, None] = {}
        """The open connections, the oldest first."""
        self._acceptor = Acceptor(
            "machine", self._make, RefusalLog(), context, needs_tls if context else None
        )
        self._listeners: list[socket.socket] = []
        try:
            self._listeners = binding.bind(host, port, others, encrypted=context is not None)
            for listener in self._listeners:
                binding.listen(listener, limits.MACHINE_CONNECTIONS)
        except (OSError, UnicodeError) as error:
            binding.close(self._listeners)
            why = f"machine address {where}: {reason(error, host)}"
            in_use = getattr(error, "errno", None) == errno.EADDRINUSE
            hint = "does `eraft up` run already?" if in_use else "is this the machine of that name?"
            raise CommandFailed(f"{why}; {hint}") from error  # the address may appear later
        for listener in self._listeners:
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
        if len(self._writers) > limits.MACHINE_CONNECTIONS:
            next(iter(self._writers)).transport.abort()
        try:
            async with asyncio.timeout(limits.MACHINE_ASK_S):
                line = await reader.readline()
                if self._cluster and not is_member(writer.transport, self._cluster):
                    writer.write(_error(f"this machine is of cluster {self._cluster!r} only"))
                else:
                    writer.write(_answer(line, self._handle))
                await writer.drain()
        except (OSError, ValueError):  # too slow, gone, or too long
            pass
        finally:
            del self._writers[writer]
            writer.close()


def _answer(line: bytes, handle: Handle) -> bytes:
    try:
        request = schema.mapping(schema.document(line, "request"), "request")
        return orjson.dumps({"ok": handle(request)}, option=orjson.OPT_NON_STR_KEYS) + b"\n"
    except ProtocolError as error:
        return _error(str(error))


def _error(why: str) -> bytes:
    return orjson.dumps({"error": why}) + b"\n"


async def _connect(
    host: str, port: int, context: ssl.SSLContext | None
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Connect to the first address of a host that takes the connection."""
    connect = partial(
        asyncio.open_connection,
        ssl=context,
        server_hostname=None if context is None else host,
        limit=limits.MACHINE_REPORT_BYTES,
    )
    *others, last = await look_up(host)
    for target in others:
        try:
            return await connect(target, port)
        except ssl.SSLError:
            raise
        except OSError:
            continue
    return await connect(last, port)


async def ask(where: str, request: Mapping[str, Any], context: ssl.SSLContext | None) -> Any:
    """Return the answer of another machine; ProtocolError says why there is none."""
    host, port = address.parse(where, "machine")
    try:
        async with asyncio.timeout(limits.MACHINE_ASK_S):
            reader, writer = await _connect(host, port, context)
            try:
                writer.write(orjson.dumps(request) + b"\n")
                line = await reader.readline()
            finally:
                writer.close()
    except TimeoutError:
        raise ProtocolError(f"{where}: no answer in time") from None
    except (OSError, ValueError) as error:
        why = getattr(error, "reason", "") if isinstance(error, ssl.SSLError) else ""
        raise ProtocolError(f"{where}: {why or reason(error, host)}") from error
    if not line:
        needs = (
            "" if context is None else ": it takes only certificates of the cluster (--tls-cert)"
        )
        raise ProtocolError(f"{where}: the connection was closed{needs}")
    found = schema.mapping(schema.document(line, where), where)
    if "ok" not in found:
        raise ProtocolError(f"{where}: {schema.short(found.get('error'))}")
    return found["ok"]
